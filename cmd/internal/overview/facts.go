package overview

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/system"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Stream is the name under which hosts ask each other for their Facts.
const Stream = "overview"

// maxFacts bounds what another host says: some thousand containers.
const maxFacts = 16 << 20

// maxWhy bounds a reason: what a health check has printed may be long.
const maxWhy = 200

// Engine has this host's containers.
type Engine interface {
	ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error)
	ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error)
	Info(ctx context.Context) (system.Info, error)
}

// Teller tells this host's Facts.
type Teller struct {
	Engine func() (Engine, error) // an error while there is none yet
	Root   string                 // a folder on the disk that matters

	mu   sync.Mutex // who asks at the same time gets the same answer
	at   time.Time
	told []byte
}

// Serve answers a member.
func (t *Teller) Serve(ctx context.Context, _ json.RawMessage) (io.ReadCloser, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.told == nil || time.Since(t.at) > fresh/2 {
		f, err := t.facts(ctx)
		if err != nil {
			return nil, err
		}
		if t.told, err = json.Marshal(f); err != nil {
			return nil, err
		}
		t.at = time.Now()
	}
	return io.NopCloser(strings.NewReader(string(t.told))), nil
}

// Read takes in what Serve gave.
func Read(r io.ReadCloser) (f Facts, err error) {
	defer r.Close()
	b, err := io.ReadAll(io.LimitReader(r, maxFacts))
	if err != nil {
		return f, err
	}
	if err := json.Unmarshal(b, &f); err != nil {
		return f, fmt.Errorf("read what a host says of itself: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	return f, nil
}

func (t *Teller) facts(ctx context.Context) (Facts, error) {
	e, err := t.Engine()
	if err != nil {
		return Facts{}, err
	}

	info, err := e.Info(ctx)
	if err != nil {
		return Facts{}, err
	}

	f := Facts{Disk: disk(t.Root), Memory: memory(), Warnings: info.Warnings}
	list, err := e.ContainerList(ctx, api.ListOptions{All: true})
	if err != nil {
		return Facts{}, err
	}

	for _, s := range list {
		c, err := e.ContainerInspect(ctx, s.ID, false)
		if err != nil { // removed meanwhile
			continue
		}
		f.Containers = append(f.Containers, describe(s, c))
	}
	return f, nil
}

func describe(s container.Summary, c container.InspectResponse) Container {
	out := Container{ID: s.ID, Name: strings.TrimPrefix(c.Name, "/"), Image: s.Image, State: string(s.State), Restarts: c.RestartCount}
	if st := c.State; st != nil {
		out.ExitCode, out.Why = st.ExitCode, clip(st.Error)
		out.Since = moment(st.StartedAt)
		if !st.Running && !st.Restarting {
			out.Since = moment(st.FinishedAt)
		}
		if st.OOMKilled {
			out.Why = "out of memory"
		}
		if h := st.Health; h != nil && h.Status != container.NoHealthcheck && st.Running {
			out.Health = string(h.Status)
			if h.Status == container.Unhealthy {
				out.Since, out.Why = failing(h)
			}
		}
	}

	for _, p := range s.Ports {
		if text := port(p); text != "" && !slices.Contains(out.Ports, text) { // one for IPv4, one for IPv6
			out.Ports = append(out.Ports, text)
		}
	}

	if s.NetworkSettings != nil {
		for name, e := range s.NetworkSettings.Networks {
			if e == nil || e.NetworkID == "" {
				continue
			}
			at := Endpoint{Network: e.NetworkID, Name: name, Address: e.IPAddress}
			if !at.Address.IsValid() {
				at.Address = e.GlobalIPv6Address
			}
			out.Networks = append(out.Networks, at)
		}
	}

	slices.SortFunc(out.Networks, func(a, b Endpoint) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// failing says since when checks fail, as far back as they are kept, and what the last one printed.
func failing(h *container.Health) (since time.Time, why string) {
	for i := len(h.Log) - 1; i >= 0 && h.Log[i].ExitCode != 0; i-- {
		since = h.Log[i].Start
	}
	if n := len(h.Log); n > 0 {
		why = clip(h.Log[n-1].Output)
	}
	return since, why
}

// port is a published port as short as it can be said; "" for one that is not published.
func port(p container.PortSummary) string {
	if p.PublicPort == 0 {
		return ""
	}
	text := strconv.Itoa(int(p.PublicPort)) + "→" + strconv.Itoa(int(p.PrivatePort))
	if p.Type != "tcp" {
		text += "/" + p.Type
	}
	if p.IP.IsValid() && !p.IP.IsUnspecified() {
		text = p.IP.String() + ":" + text
	}
	return text
}

// moment reads the API's time; its zero one stays zero.
func moment(s string) time.Time {
	t, err := time.Parse(time.RFC3339Nano, s)
	if err != nil || t.Year() <= 1 {
		return time.Time{}
	}
	return t
}

// clip makes one line of a text, and a short one.
func clip(s string) string {
	s = strings.ToValidUTF8(strings.Join(strings.Fields(s), " "), "?")
	if r := []rune(s); len(r) > maxWhy {
		return string(r[:maxWhy]) + "…"
	}
	return s
}

func disk(path string) Room {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) != nil {
		return Room{}
	}
	size := uint64(st.Bsize) //nolint:gosec // the kernel's own block size
	return Room{Free: st.Bavail * size, Size: st.Blocks * size}
}

func memory() Room {
	b, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return Room{}
	}
	return Room{Free: meminfo(string(b), "MemAvailable:"), Size: meminfo(string(b), "MemTotal:")}
}

// meminfo is a line of /proc/meminfo, in bytes.
func meminfo(text, key string) uint64 {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == key {
			kib, _ := strconv.ParseUint(f[1], 10, 64)
			return kib << 10
		}
	}
	return 0
}
