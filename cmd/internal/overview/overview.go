// Package overview is what all hosts are and run, as one of them sees it, and what is wrong with that. Hosts tell each other
// when they are asked: every minute, and when somebody looks. So this host still knows what another one ran that is gone.
//
// It finds fault with what is plain to see: hosts that are down, containers that are not well, services that lack replicas,
// full disks. Who looks deeper brings findings of its own (Config.Found).
package overview

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Facts are what a host says of itself.
type Facts struct {
	Disk       Room        `json:"disk"` // where containers, images and volumes are
	Memory     Room        `json:"memory"`
	Warnings   []string    `json:"warnings,omitempty"` // info's
	Containers []Container `json:"containers,omitempty"`
}

// Room is how much there is of something, in bytes. Size 0: not known.
type Room struct {
	Free uint64 `json:"free"`
	Size uint64 `json:"size"`
}

// Used is the used part in per cent.
func (r Room) Used() int {
	if r.Size == 0 || r.Free > r.Size {
		return 0
	}
	return int(100 - r.Free*100/r.Size)
}

// String is the whole of it, for people.
func (r Room) String() string { return bytes(r.Size) }

// Container is one container of a host.
type Container struct {
	ID       string     `json:"id"`
	Name     string     `json:"name"`
	Image    string     `json:"image"`
	State    string     `json:"state"`            // docker's word
	Health   string     `json:"health,omitempty"` // docker's word; empty: nobody checks it
	Since    time.Time  `json:"since,omitzero"`   // of this state, or of this health if it is bad
	Restarts int        `json:"restarts,omitempty"`
	ExitCode int        `json:"exitCode,omitempty"`
	Why      string     `json:"why,omitempty"` // it is not well: what it, its check or the runtime said
	Ports    []string   `json:"ports,omitempty"`
	Networks []Endpoint `json:"networks,omitempty"`
}

// minPrefix is how much of an ID is no name that somebody got wrong.
const minPrefix = 6

// named tells whether a user can mean this container by ref.
func (c Container) named(ref string) bool {
	return strings.TrimPrefix(ref, "/") == c.Name || len(ref) >= minPrefix && strings.HasPrefix(c.ID, ref)
}

// Endpoint is a container's place on a network.
type Endpoint struct {
	Network string     `json:"network"` // ID
	Name    string     `json:"name"`    // of the network
	Address netip.Addr `json:"address,omitzero"`
}

// Host is a member, and what it said last.
type Host struct {
	api.ClusterNodeStatus
	Facts  *Facts    // nil: this host never heard it tell
	Heard  time.Time // when it was last known to be up; zero: not since this daemon started
	Silent string    // why Facts are old, or missing, though the host is up
}

// Up tells whether the host is heard.
func (h Host) Up() bool { return h.Status == statusReady }

// Containers are those that it told of last.
func (h Host) Containers() []Container {
	if h.Facts == nil {
		return nil
	}
	return h.Facts.Containers
}

// Witness tells whether it only votes.
func (h Host) Witness() bool { return strings.HasPrefix(h.Role, "witness") }

// View is everything at one moment.
type View struct {
	At       time.Time
	Status   api.ClusterStatus
	Hosts    []Host
	Services []Service
	Networks []network.Summary // those that this host knows
	Findings []api.Finding     // the worst first
	Verdict  string            // one line
}

// Self is the name of the host that looks.
func (v View) Self() string {
	for _, h := range v.Hosts {
		if h.ID == v.Status.Self {
			return h.Name
		}
	}
	return ""
}

// Worst is the severity of the worst finding; "" means that all is well.
func (v View) Worst() string {
	for _, f := range v.Findings {
		if f.Severity != api.SeverityNote {
			return f.Severity
		}
	}
	return ""
}

// Cluster is asked for what all hosts know.
type Cluster interface {
	ClusterStatus(ctx context.Context) (api.ClusterStatus, error)
	NetworkList(ctx context.Context, f api.Filters) ([]network.Summary, error)
}

// Services are asked for services and their tasks.
type Services interface {
	ServiceList(ctx context.Context, f api.Filters, status bool) ([]swarm.Service, error)
	TaskList(ctx context.Context, f api.Filters) ([]swarm.Task, error)
}

// Config is what an Overview needs.
type Config struct {
	Cluster  Cluster
	Services Services
	// Ask has a member, this host included, tell its Facts.
	Ask func(ctx context.Context, node string) (Facts, error)
	// Changed is sent to when a host has come, gone or died.
	Changed <-chan struct{}
	// Found gives what others have found out. Nil: nobody looks.
	Found func(ctx context.Context) []api.Finding
}

const (
	statusReady = "Ready"
	fresh       = 2 * time.Second        // so old may be what somebody is shown
	pause       = time.Minute            // between two looks that nobody asked for
	patience    = 500 * time.Millisecond // with hosts that do not answer
)

// Overview remembers what was seen last.
type Overview struct {
	cfg Config

	mu    sync.Mutex // held while the hosts are asked: who comes meanwhile gets the same answer
	last  View
	hosts map[string]Host      // by node ID
	since map[string]time.Time // when a fault was first seen; zero: it was there at the first look
}

// New gives an Overview that has not looked yet.
func New(cfg Config) *Overview { return &Overview{cfg: cfg, hosts: map[string]Host{}} }

// Run looks from time to time until ctx ends, so that there is something to remember of a host that dies.
func (o *Overview) Run(ctx context.Context) {
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for {
		o.look(ctx, 0)
		select {
		case <-tick.C:
		case <-o.cfg.Changed:
		case <-ctx.Done():
			return
		}
	}
}

// Look gives the view of this moment, or of one a moment ago. It goes on when who asked has gone: others wait for the same answer.
func (o *Overview) Look(ctx context.Context) View { return o.look(context.WithoutCancel(ctx), fresh) }

// Judge implements api.OverviewBackend.
func (o *Overview) Judge(ctx context.Context) (string, []api.Finding) {
	v := o.Look(ctx)
	return v.Verdict, v.Findings
}

// Everywhere implements api.OverviewBackend.
func (o *Overview) Everywhere(ctx context.Context) []api.ClusterContainer {
	var out []api.ClusterContainer
	for _, h := range o.Look(ctx).Hosts {
		for _, c := range h.Containers() {
			r := api.ClusterContainer{
				Host: h.Name, HostDown: !h.Up(), ID: c.ID, Name: c.Name, Image: c.Image, State: c.State, Health: c.Health, Since: c.Since,
				Restarts: c.Restarts, ExitCode: c.ExitCode, Ports: c.Ports,
			}
			for _, e := range c.Networks {
				r.Networks = append(r.Networks, e.Name)
			}
			out = append(out, r)
		}
	}
	return out
}

// Elsewhere implements api.OverviewBackend.
func (o *Overview) Elsewhere(ctx context.Context, ref string) []string {
	var out []string
	v := o.Look(ctx)
	for _, h := range v.Hosts {
		if h.ID == v.Status.Self {
			continue
		}
		if slices.ContainsFunc(h.Containers(), func(c Container) bool { return c.named(ref) }) {
			out = append(out, h.Name)
		}
	}
	return out
}

func (o *Overview) look(ctx context.Context, old time.Duration) View {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.last.At.IsZero() && time.Since(o.last.At) < old {
		return o.last
	}
	ctx, cancel := context.WithTimeout(ctx, 5*patience)
	defer cancel()

	v := View{}
	var problems []api.Finding
	failed := func(err error) {
		if err != nil && !errdefs.IsUnavailable(err) { // that nobody decides is said anyway
			problems = append(problems, api.Finding{Severity: api.SeverityError, Cause: sentence(api.Sentence(err))})
		}
	}

	var err error
	v.Status, err = o.cfg.Cluster.ClusterStatus(ctx)
	failed(err)
	v.Hosts = o.ask(ctx, v.Status.Nodes)
	v.Services, err = readServices(ctx, o.cfg.Services, v.Status.Nodes)
	failed(err)
	v.Networks, err = o.cfg.Cluster.NetworkList(ctx, nil)
	failed(err)
	if o.cfg.Found != nil {
		problems = append(problems, o.cfg.Found(ctx)...)
	}

	v.At = time.Now()
	faults := findFaults(v)
	o.date(faults, v.At)
	problems = explain(faults, problems)
	v.Verdict = verdict(v, faults, problems)
	v.Findings = findings(faults, problems)
	o.last = v
	return v
}

// ask has all hosts that are up tell, at once; of the others it gives what they said last.
func (o *Overview) ask(ctx context.Context, nodes []api.ClusterNodeStatus) []Host {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	if len(nodes) == 0 { // the status could not be told: what is known of the hosts stays
		return nil
	}

	out := make([]Host, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		h := o.hosts[n.ID]
		h.ClusterNodeStatus, h.Silent = n, ""
		out[i] = h
		if !h.Up() {
			continue
		}

		out[i].Heard = time.Now()
		if h.Witness() {
			continue
		}

		wg.Go(func() {
			f, err := o.cfg.Ask(ctx, n.ID)
			if err != nil {
				out[i].Silent = api.Sentence(err)
				return
			}
			out[i].Facts = &f
		})
	}
	wg.Wait()

	o.hosts = map[string]Host{}
	for _, h := range out {
		o.hosts[h.ID] = h
	}
	slices.SortFunc(out, func(a, b Host) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// date gives each fault the moment since when it is known, if it does not know better, and forgets those that are over.
func (o *Overview) date(faults []fault, now time.Time) {
	first := o.since == nil
	before := o.since
	o.since = map[string]time.Time{}
	for i, f := range faults {
		key := f.kind.String() + " " + f.subject
		at, known := before[key]
		switch {
		case !known && first: // it may have been so for long
		case !known:
			at = now
		}
		o.since[key] = at
		if f.Since.IsZero() || !at.IsZero() && at.Before(f.Since) {
			faults[i].Since = at
		}
	}
}
