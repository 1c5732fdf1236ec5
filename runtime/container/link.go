package container

import (
	"cmp"
	"fmt"
	"iter"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
)

// BridgeLinks yields the target's ID and the alias of each legacy --link on the default bridge.
func (s *Spec) BridgeLinks() iter.Seq2[string, string] {
	return func(yield func(id, alias string) bool) {
		if s.HostConfig.NetworkMode != network.NetworkBridge {
			return
		}
		for _, l := range s.HostConfig.Links {
			if id, alias, _ := strings.Cut(l, ":"); !yield(id, path.Base(alias)) { // clients send back inspect's /db:/web/alias
				return
			}
		}
	}
}

// Link is the target of a legacy --link on the default bridge, which is described by environment variables.
type Link struct {
	Name    string // /web/db: the linking container, then its alias for the target
	Address netip.Addr
	Ports   []network.Port // exposed by the target
	Env     []string       // the target's environment
}

// Environment returns docker's variables for the link, each prefixed with the alias.
func (l *Link) Environment() []string {
	alias := strings.ReplaceAll(strings.ToUpper(path.Base(l.Name)), "-", "_")
	var out []string
	set := func(name, format string, a ...any) {
		out = append(out, alias+"_"+name+"="+fmt.Sprintf(format, a...))
	}
	url := func(p network.Port) string { return fmt.Sprintf("%s://%s:%d", p.Proto(), l.Address, p.Num()) }
	of := func(p network.Port) string {
		return fmt.Sprintf("PORT_%d_%s", p.Num(), strings.ToUpper(string(p.Proto())))
	}

	ports := slices.Clone(l.Ports)
	slices.SortFunc(ports, func(a, b network.Port) int {
		return cmp.Or(cmp.Compare(a.Num(), b.Num()), cmp.Compare(a.Proto(), b.Proto())) // sctp, tcp, udp
	})
	if len(ports) > 0 {
		set("PORT", "%s", url(ports[0]))
	}

	// Each run of consecutive ports of one protocol gets variables for its start and end, all named after its first port.
	slices.SortStableFunc(ports, func(a, b network.Port) int { return cmp.Compare(a.Proto(), b.Proto()) })
	for first := 0; first < len(ports); {
		last := first
		for last+1 < len(ports) && ports[last+1].Proto() == ports[first].Proto() && ports[last+1].Num() == ports[last].Num()+1 {
			last++
		}
		if last > first {
			set(of(ports[first])+"_START", "%s", url(ports[first]))
			set(of(ports[first])+"_PORT_START", "%d", ports[first].Num())
			set(of(ports[first])+"_END", "%s", url(ports[last]))
			set(of(ports[first])+"_PORT_END", "%d", ports[last].Num())
		}
		first = last + 1
	}

	for _, p := range ports {
		set(of(p), "%s", url(p))
		set(of(p)+"_ADDR", "%s", l.Address)
		set(of(p)+"_PORT", "%d", p.Num())
		set(of(p)+"_PROTO", "%s", p.Proto())
	}

	set("NAME", "%s", l.Name)
	for _, kv := range l.Env {
		if k, v, ok := strings.Cut(kv, "="); ok && k != "HOME" && k != "PATH" {
			set("ENV_"+k, "%s", v)
		}
	}
	return out
}
