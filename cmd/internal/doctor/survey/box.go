package survey

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/doctor"
)

// Containers are this host's.
type Containers interface {
	ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error)
	NetworkInspect(ctx context.Context, ref, scope string, verbose bool) (api.NetworkInspect, error)
	NetworkList(ctx context.Context, f api.Filters) ([]network.Summary, error)
}

// boxRequest asks a host for one of its containers.
type boxRequest struct {
	Name string `json:"name"`
}

func (s *Survey) serveBox(ctx context.Context, request json.RawMessage) (io.ReadCloser, error) {
	var req boxRequest
	if err := s.read(request, &req); err != nil {
		return nil, err
	}
	b, _, err := s.box(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	return answer(ctx, func(_ context.Context, say func(any) error) error { return say(b) }), nil
}

// box describes a container of this host, and gives the path of its sandbox.
func (s *Survey) box(ctx context.Context, name string) (doctor.Box, string, error) {
	boxes := s.parts().boxes
	if boxes == nil {
		return doctor.Box{}, "", fmt.Errorf("no container %s: this host has none: %w", name, errdefs.ErrNotFound)
	}

	c, err := boxes.ContainerInspect(ctx, name, false)
	if err != nil {
		return doctor.Box{}, "", err
	}

	b := doctor.Box{Name: strings.TrimPrefix(c.Name, "/"), Host: s.cluster().Self().Name, Running: c.State.Running}
	for key, ep := range c.NetworkSettings.Networks {
		p := doctor.Plug{Network: key, ID: ep.NetworkID, Unnamed: len(ep.DNSNames) == 0, Addr: ep.IPAddress}
		if !p.Addr.IsValid() {
			p.Addr = ep.GlobalIPv6Address
		}
		if n, err := boxes.NetworkInspect(ctx, ep.NetworkID, "", false); err == nil {
			p.Network, p.Global = n.Name, n.Scope != "local"
		}
		b.Plugs = append(b.Plugs, p)
	}

	slices.SortFunc(b.Plugs, func(a, b doctor.Plug) int { return strings.Compare(a.Network, b.Network) })
	if c.State.Pid > 0 {
		b.Listens = listeners(c.State.Pid)
	}
	return b, c.NetworkSettings.SandboxKey, nil
}

// resolver is where containers ask for names, by a socket of the daemon's.
const resolver = "127.0.0.11"

// listeners are where the programs that see a process's network wait for TCP connections (proc(5), /proc/net/tcp).
func listeners(pid int) []netip.AddrPort {
	var out []netip.AddrPort
	for _, file := range []string{"tcp", "tcp6"} {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, file))
		if err != nil {
			continue // it has just ended, or there is no IPv6
		}
		for line := range strings.Lines(string(b)) {
			const listening = "0A"
			if f := strings.Fields(line); len(f) > 3 && f[3] == listening {
				if a, ok := socketAddr(f[1]); ok && a.Addr().String() != resolver {
					out = append(out, a)
				}
			}
		}
	}
	return out
}

// socketAddr reads an address as the kernel prints it: 32-bit words in its own byte order, a colon, the port.
func socketAddr(s string) (netip.AddrPort, bool) {
	addr, port, _ := strings.Cut(s, ":")
	a, err := hex.DecodeString(addr)
	p, err2 := hex.DecodeString(port)
	if err != nil || err2 != nil || len(a)%4 != 0 || len(p) != 2 {
		return netip.AddrPort{}, false
	}
	for i := 0; i < len(a); i += 4 {
		binary.NativeEndian.PutUint32(a[i:], binary.BigEndian.Uint32(a[i:]))
	}
	out, ok := netip.AddrFromSlice(a)
	return netip.AddrPortFrom(out.Unmap(), binary.BigEndian.Uint16(p)), ok
}

// find asks all hosts for a container, and tells which of them could not be asked.
func (s *Survey) find(ctx context.Context, name string) (found doctor.Box, deaf []string) {
	found = doctor.Box{Name: name}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range s.cluster().Members() {
		if m.Witness {
			continue
		}

		wg.Go(func() {
			b, err := call[doctor.Box](ctx, s, m.ID, streamBox, boxRequest{name})
			mu.Lock()
			defer mu.Unlock()
			switch {
			case errdefs.IsNotFound(err), errdefs.IsInvalidArgument(err): // what is no name is nobody's
			case err != nil:
				deaf = append(deaf, m.Name)
			case found.Host == "" || !found.Running && b.Running:
				found = b
			}
		})
	}
	wg.Wait()
	slices.Sort(deaf)
	return found, deaf
}
