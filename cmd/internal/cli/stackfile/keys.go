package stackfile

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
	"github.com/minictl/minictl/cmd/internal/cli/xkeys"
	"github.com/minictl/minictl/cmd/internal/pkg/typo"
)

// drop describes keys that pass docker's schema and then have no effect.
type drop struct {
	pattern string
	when    func(node) bool
	advice  string
}

// drops leaves out what docker names itself ("Ignoring unsupported options"), unless the consequence is a surprise.
var drops = []drop{
	{"services.*.depends_on", always, "services start in any order, so each must retry until the others answer"},
	{"services.*.networks.*.ipv4_address|ipv6_address", always, "replicas get any free address; use the service's name"},
	{"services.*.dns", notAddresses, "name servers must be IP addresses"},
	{"services.*.extra_hosts.*", notHostEntry, "write NAME:ADDRESS"},
	{"services.*.volumes.*.bind.*", except("propagation"), "stacks know only propagation here"},
	{"services.*.volumes.*.volume.*", except("nocopy", "subpath"), "stacks know only nocopy here"},
	{"services.*.volumes.*.tmpfs.*", except("size"), "stacks know only size here"},
	{"services.*.volumes.*.volume", without("source"), "only a named volume takes options"},
	{"services.*.volumes.*", hasUnknownMode, "stacks know only ro, rw, nocopy and propagation modes after the target"},
	{"networks.*.ipam.config.*.subnet", notSubnet, "write a subnet such as 10.1.0.0/24"},
	{"networks|secrets|configs.*.*", besideExternal, "what is external stays as it was created"},
	{"secrets.*.driver_opts", without("driver"), "the secret has no driver"},
	{"services.*." + api.KeyAssets, always, "put the directory into deploy.labels, as " + api.LabelAssets},
	{"volumes.*.x-cluster-spec", always, "there are no cluster volumes"},
	{"services.*.*", otherWordFor(routing.Key), routing.Misplaced},
	{"services|volumes.*.*", otherWordFor(xcopies.Key), xcopies.Misplaced},
}

// harmfulDrops would copy data at other times, run a job at once or again, leave a site dark, open a file or a network that should be
// closed, or confine a container less.
var harmfulDrops = []drop{
	{"services.*.restart", runsOnce, "the service is restarted whenever it exits; set deploy.restart_policy.condition: none"},
	{"services.*.secrets|configs.*.*", except("source", "target", "uid", "gid", "mode"), "stacks know source, target, uid, gid and mode here"},
	{"services.*.network_mode", confinesTraffic, "the service would reach the outside directly; remove it, or use minictl deploy"},
	{"services.*.security_opt.*", namesProfile, "the service would run without that profile; remove it, or use minictl deploy"},
	{"services.*.userns_mode", isNotHost, "the service would run without that namespace; remove it, or use minictl deploy"},
	{"services.*.cgroup_parent", always, "the service would run without that group's limits; remove it, or use minictl deploy"},
	{"volumes.*.*", misspeltCopies, xcopies.Misplaced},
	{"services.*.*", likeCopies, xcopies.Misplaced},
	{"services.*.volumes.*.*", likeCopiesButNotOff, xcopies.Misplaced},
	{"services.*.*", misspeltSchedule, api.ScheduleMisplaced},
	{"services.*.deploy.*", likeSchedule, api.ScheduleMisplaced},
	{"services.*.*", misspeltRoutes, routing.Misplaced},
	{"services.*.deploy.*", likeRoutes, routing.Misplaced},
	{"services.*.*", otherWordFor(api.KeySchedule), api.ScheduleMisplaced},
	{"services.*.volumes.*", misspeltReadOnly, "the mount would be writable: write ro"},
}

func (s *Stack) droppedKeys() []string {
	unused := []drop{{"networks.*", s.unusedNetwork, "a network is created only if a service is on it"}}
	return s.matching(slices.Concat(drops, unused, s.keysAtTop(true)))
}

func (s *Stack) refusedKeys() []string {
	return s.matching(slices.Concat(harmfulDrops, s.keysAtTop(false)))
}

// keysAtTop describes minictl's keys at the top of a file, where they have no effect. One with an anchor may have another purpose.
func (s *Stack) keysAtTop(withAnchor bool) []drop {
	only := func(isUnused func(node) bool) func(node) bool {
		return func(n node) bool {
			return isUnused(n) && slices.ContainsFunc(s.files, func(f file) bool { return xkeys.HasAnchor(f.text, n.key) }) == withAnchor
		}
	}
	schedulesNobody := func(node) bool { return len(s.find("services.*."+api.KeySchedule)) == 0 }
	return []drop{
		{"*", only(s.routesOfNobody), routing.Misplaced},
		{xcopies.Key, only(s.copiesNoVolume), xcopies.Misplaced},
		{api.KeySchedule, only(schedulesNobody), api.ScheduleMisplaced},
	}
}

// matching returns a sentence for each of the drops that the files have.
func (s *Stack) matching(drops []drop) (out []string) {
	for _, d := range drops {
		var paths []string
		for _, n := range s.find(d.pattern) {
			if d.when(n) && !slices.Contains(paths, n.path) {
				paths = append(paths, n.path)
			}
		}
		if len(paths) > 0 {
			out = append(out, fmt.Sprintf("%s: not applied as written: %s", strings.Join(paths, ", "), d.advice))
		}
	}
	return out
}

func (s *Stack) unusedNetwork(n node) bool {
	return n.key != "default" && !n.has("external") &&
		!slices.ContainsFunc(s.find("services.*.networks.*"), func(on node) bool { return on.key == n.key || on.text() == n.key })
}

func (s *Stack) copiesNoVolume(node) bool {
	return len(s.find("volumes.*."+xcopies.Key)) == 0 && len(s.Exclusions("")) == 0
}

func otherWordFor(key string) func(node) bool {
	return func(n node) bool { return xkeys.Meant(n.key) == key && !n.parent.has(key) }
}

func always(node) bool { return true }

func except(known ...string) func(node) bool {
	return func(n node) bool { return !slices.Contains(known, n.key) && !strings.HasPrefix(n.key, "x-") }
}

func without(sibling string) func(node) bool {
	return func(n node) bool { return !n.parent.has(sibling) }
}

func runsOnce(n node) bool {
	isJob := n.parent.has(api.KeySchedule) || strings.HasSuffix(n.parent.textAt("deploy.mode"), "-job")
	return n.text() == "no" && !n.parent.has("deploy.restart_policy.condition") && !isJob
}

// confinesTraffic reports whether a network_mode gives a service no network, or only that of another, such as a VPN's.
func confinesTraffic(n node) bool { return n.text() == "none" || strings.Contains(n.text(), ":") }

func besideExternal(n node) bool { return n.parent.has("external") && except("external", "name")(n) }

func notAddresses(n node) bool {
	return slices.ContainsFunc(n.texts(), func(server node) bool {
		_, err := netip.ParseAddr(server.text())
		return err != nil
	})
}

func notSubnet(n node) bool {
	_, err := netip.ParsePrefix(n.text())
	return err != nil
}

func notHostEntry(n node) bool {
	return n.value == nil || n.listed() && !strings.ContainsAny(n.text(), ":=")
}

func hasUnknownMode(n node) bool {
	known := []string{"ro", "rw", "nocopy", "private", "rprivate", "shared", "rshared", "slave", "rslave"}
	return slices.ContainsFunc(modesOf(n), func(mode string) bool { return !slices.Contains(known, mode) })
}

func misspeltReadOnly(n node) bool {
	return slices.ContainsFunc(modesOf(n), func(mode string) bool {
		return mode != "ro" && (slices.Contains([]string{"ro", "r", "r0"}, strings.ToLower(mode)) || typo.Nearest(mode, []string{"readonly"}) != "")
	})
}

// modesOf returns the modes of a mount that is written as SOURCE:TARGET:MODES.
func modesOf(n node) []string {
	parts := strings.Split(n.text(), ":")
	if len(parts) != 3 || !strings.HasPrefix(parts[1], "/") {
		return nil
	}
	return strings.Split(parts[2], ",")
}
