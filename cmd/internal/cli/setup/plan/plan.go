// Package plan decides what `node add`, `node reboot` and `cluster upgrade` do to hosts, and why they refuse. It is pure.
package plan

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/source"
	"github.com/minictl/minictl/cmd/internal/cli/setup/survey"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
)

// Host is all that is known of a host before it is touched.
type Host struct {
	survey.Facts
	Login   string             // ssh://…
	User    string             // empty for root
	Dialled []netip.Addr       // what ssh's name for it resolves to
	Reached netip.Addr         // its own end of the connection
	Ahead   time.Duration      // of the client's clock
	Status  *api.ClusterStatus // nil if no daemon answers
}

// Self returns the row of the host that a status comes from.
func Self(st api.ClusterStatus) api.ClusterNodeStatus { return Node(st, st.Self) }

// Node returns a node's row in a status. It is empty if there is none.
func Node(st api.ClusterStatus, id string) api.ClusterNodeStatus {
	if i := slices.IndexFunc(st.Nodes, func(n api.ClusterNodeStatus) bool { return n.ID == id }); i >= 0 {
		return st.Nodes[i]
	}
	return api.ClusterNodeStatus{}
}

// Clustered reports whether a status is that of a cluster's member.
func Clustered(st *api.ClusterStatus) bool { return st != nil && st.State == "cluster" }

// Leaderless reports whether a cluster lacks its leader. One with an external store has none to lack.
func Leaderless(st api.ClusterStatus) bool {
	return Clustered(&st) && st.Store == "" && st.Leader == ""
}

// Up reports whether a node's daemon is heard.
func Up(n api.ClusterNodeStatus) bool { return n.Status == "Ready" }

// Witness reports whether a node is one. Earlier releases say so only in its role.
func Witness(n api.ClusterNodeStatus) bool { return strings.HasPrefix(n.Role, "witness") }

func votes(n api.ClusterNodeStatus) bool { return n.Role == "voter" || n.Role == "witness" }

// CheckManager refuses a daemon that cannot speak for its cluster.
func CheckManager(st api.ClusterStatus) error {
	switch self := Self(st); {
	case st.Standing != "":
		return fmt.Errorf("the current context leads to a copy of %s: choose a manager with `minictl context use`", self.Name)
	case self.NodeRole == api.RoleWorker:
		return fmt.Errorf("the current context leads to the worker %s: choose a manager with `minictl context use`", self.Name)
	case Leaderless(st):
		return errors.New("the cluster has no leader: see `minictl cluster status`")
	}
	return nil
}

// Refusal lists all that is in the way, so that one round of repairs is enough.
type Refusal []string

// Error implements error.
func (r Refusal) Error() string {
	if len(r) == 1 {
		return r[0]
	}
	return fmt.Sprintf("%d things are in the way:\n  - %s", len(r), strings.Join(r, "\n  - "))
}

func (r *Refusal) add(format string, args ...any) { *r = append(*r, fmt.Sprintf(format, args...)) }

func (r Refusal) err() error {
	if len(r) == 0 {
		return nil
	}
	return r
}

// The methods of an Install, beside the formats of packages.
const (
	Unpack = "unpack" // an archive's files go below a prefix
	Repack = "repack" // they go into a copy of the installed Debian package, which then replaces it
)

// DockerScript is where a manager without Docker gets the command that docker's client runs over ssh.
const DockerScript = "/usr/local/bin/docker"

// Install puts a version of minictl on a host.
type Install struct {
	File   source.File
	Method string // Unpack, Repack, source.Deb or source.RPM
	Prefix string
}

// checkUnit refuses to restart a daemon that systemd does not run. The unit would start a second one, which fails.
func checkUnit(h Host) error {
	switch {
	case !h.Systemd:
		return errors.New("it has no systemd to run the daemon")
	case h.Status != nil && !h.Active:
		return errors.New("its daemon was not started by systemd")
	}
	return nil
}

// neededDisk holds the transfer, the program, the daemon that it unpacks, and the previous release.
const neededDisk = 400e6

// install chooses how a host gets the source's version. A package's files are replaced only by a package.
func install(h Host, src *source.Source) (*Install, error) {
	if err := checkUnit(h); err != nil {
		return nil, fmt.Errorf("%w: install minictl %s there by hand, start its daemon, and repeat this command", err, src.Version)
	}
	if h.Free < neededDisk {
		return nil, fmt.Errorf("/var/lib has %s free, and the installation needs %s: make room",
			units.HumanSize(float64(h.Free)), units.HumanSize(neededDisk))
	}

	native := h.Package
	if h.Program == "" {
		native = map[string]string{"apt-get": source.Deb, "dnf": source.RPM}[h.Installer]
	}
	if file, ok := src.Find(h.Arch(), native); ok {
		return &Install{File: file, Method: native, Prefix: "/usr"}, nil
	}

	archive, ok := src.Find(h.Arch(), source.Archive)
	prefix, usual := strings.CutSuffix(h.Program, "/bin/minictl")
	switch {
	case h.Package == source.RPM:
		return nil, fmt.Errorf("its minictl belongs to an rpm, and %s has none for %s: %s", src.Name, h.Arch(), makeRelease(h))
	case !ok:
		return nil, fmt.Errorf("%s has no program for Linux on %s: use the client where its archive was unpacked "+
			"or where `go run ./cmd/build` has put it, or name a release for that architecture with --from", src.Name, h.Arch())
	case h.Package == source.Deb:
		return &Install{File: archive, Method: Repack, Prefix: "/usr"}, nil
	case h.Program == "":
		return &Install{File: archive, Method: Unpack, Prefix: "/usr/local"}, nil
	case !usual:
		return nil, fmt.Errorf("its minictl was put at %s by hand: replace it by hand too, or move it to /usr/local/bin", h.Program)
	}
	return &Install{File: archive, Method: Unpack, Prefix: prefix}, nil
}

func makeRelease(h Host) string {
	return fmt.Sprintf("run `make release PLATFORMS=linux/%s` in minictl's source, and add --from bin/release", h.Arch())
}

// String says where the program goes.
func (i Install) String() string {
	switch i.Method {
	case Unpack:
		return "below " + i.Prefix
	case Repack:
		return "as a deb, which the host repacks from the installed one"
	case source.RPM:
		return "as an rpm"
	}
	return "as a deb"
}

func older(a, b string) bool { return version.Compare(a, b) < 0 }
