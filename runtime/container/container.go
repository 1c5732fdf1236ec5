// Package container defines a container's Spec (what the user requested), its Status (what the engine observed) and
// docker's rules for both. It depends on neither containerd nor the kernel.
package container

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
)

// Spec is the requested configuration of a container.
type Spec struct {
	ID       string    `json:"id"` // 64 hexadecimal digits
	Name     string    `json:"name"`
	Created  time.Time `json:"created"`
	Image    string    `json:"image"`   // as the user wrote it
	ImageID  string    `json:"imageID"` // sha256:… of the image's configuration
	Platform string    `json:"platform"`

	// Config is the user's, with the image's defaults filled in.
	Config     *container.Config     `json:"config"`
	HostConfig *container.HostConfig `json:"hostConfig"`
	// Networks are the requested endpoints, by network name or ID as the user wrote it. NetworkOrder orders the keys.
	Networks     map[string]*network.EndpointSettings `json:"networks,omitempty"`
	NetworkOrder []string                             `json:"networkOrder,omitempty"`
	// NetworkScopes has the scope of each key's network, once that network has been found.
	NetworkScopes map[string]string `json:"networkScopes,omitempty"`
	// Edge is the network and the ports by which minictl's reverse proxies reach a service's container.
	Edge Edge `json:"edge,omitzero"`
	// Mounts are the binds and volumes; every volume has its name.
	Mounts []Mount `json:"mounts,omitempty"`
}

// Short returns the truncated ID.
func (s *Spec) Short() string { return s.ID[:shortID] }

// Hostname returns the container's host name.
func (s *Spec) Hostname() string { return s.Config.Hostname }

// Args returns the whole command: entrypoint and arguments.
func (s *Spec) Args() []string { return slices.Concat(s.Config.Entrypoint, s.Config.Cmd) }

// Status is the observed state of a container, apart from its networks.
type Status struct {
	State      container.ContainerState `json:"state"`
	Pid        int                      `json:"pid,omitempty"`
	ExitCode   int                      `json:"exitCode"`
	OOMKilled  bool                     `json:"oomKilled,omitempty"`
	Error      string                   `json:"error,omitempty"` // why the last start failed
	StartedAt  time.Time                `json:"startedAt,omitzero"`
	FinishedAt time.Time                `json:"finishedAt,omitzero"`
	// StackLimit is the memory limit of the container's stack, in bytes, if that has caused OOMKilled.
	StackLimit int64 `json:"stackLimit,omitempty"`
	// ManuallyStopped is set if the container was stopped or killed, by a user or by a part of the daemon.
	ManuallyStopped bool `json:"manuallyStopped,omitempty"`
	// StoppedByUser is set if a user has done that to the container of a service's replica, which then stays stopped.
	StoppedByUser bool `json:"stoppedByUser,omitempty"`
	// Interrupted is set if the host was shut down or lost its power while the container ran.
	Interrupted bool `json:"interrupted,omitempty"`
	// RemoveVolumes is set if the removal in progress includes the anonymous volumes.
	RemoveVolumes bool `json:"removeVolumes,omitempty"`
	// RestartCount is the number of automatic restarts since a user last started the container.
	RestartCount int `json:"restartCount,omitempty"`
	// Health is the latest state of the health check; nil without one.
	Health *container.Health `json:"health,omitempty"`
	// NeverHealthy is set from the first start of a container with a health check until that passes.
	NeverHealthy bool `json:"neverHealthy,omitempty"`
	// SandboxPath is the file of the container's own network namespace, while that exists.
	SandboxPath string `json:"sandboxPath,omitempty"`
}

// Running reports whether the container has a live process.
func (s Status) Running() bool {
	return s.State == container.StateRunning || s.State == container.StatePaused
}

// Active reports whether docker would call the container running, which includes the restart back-off.
func (s Status) Active() bool { return s.Running() || s.State == container.StateRestarting }

// Merge fills unset fields from the image's configuration by docker's rules. A user's entrypoint discards the image's
// command, and environment variables are merged by name.
func Merge(user *container.Config, img ocispec.ImageConfig) {
	if len(user.Entrypoint) == 0 {
		if len(user.Cmd) == 0 {
			user.Cmd = slices.Clone(img.Cmd)
		}
		if user.Entrypoint == nil {
			user.Entrypoint = slices.Clone(img.Entrypoint)
		}
	}

	// docker's CLI sends [""] for --entrypoint "": no entrypoint at all.
	if len(user.Entrypoint) == 1 && user.Entrypoint[0] == "" {
		user.Entrypoint = nil
	}

	user.Env = mergeEnv(img.Env, user.Env)
	if user.WorkingDir == "" {
		user.WorkingDir = img.WorkingDir
	}
	if user.User == "" {
		user.User = img.User
	}
	if user.StopSignal == "" {
		user.StopSignal = img.StopSignal
	}

	if len(img.Labels) > 0 {
		labels := maps.Clone(img.Labels)
		maps.Copy(labels, user.Labels)
		user.Labels = labels
	}

	for p := range img.ExposedPorts {
		if port, err := network.ParsePort(p); err == nil {
			if user.ExposedPorts == nil {
				user.ExposedPorts = network.PortSet{}
			}
			user.ExposedPorts[port] = struct{}{}
		}
	}

	for v := range img.Volumes {
		if user.Volumes == nil {
			user.Volumes = map[string]struct{}{}
		}
		user.Volumes[v] = struct{}{}
	}
}

// mergeEnv keeps the image's variables that the user did not set, then the user's. A bare NAME, which unsets a variable, stays
// too, so that a container made from this one's configuration lacks it as well.
func mergeEnv(img, user []string) []string {
	set := make(map[string]bool, len(user))
	for _, kv := range user {
		k, _, _ := strings.Cut(kv, "=")
		set[k] = true
	}

	out := make([]string, 0, len(img)+len(user))
	for _, kv := range img {
		if k, _, _ := strings.Cut(kv, "="); !set[k] {
			out = append(out, kv)
		}
	}
	return append(out, user...)
}

// Text returns the STATUS column of docker ps.
func (s Status) Text(now time.Time) string {
	switch s.State {
	case container.StateCreated:
		return "Created"
	case container.StatePaused:
		return fmt.Sprintf("Up %s (Paused)", units.HumanDuration(now.Sub(s.StartedAt)))
	case container.StateRunning:
		return "Up " + units.HumanDuration(now.Sub(s.StartedAt)) + s.healthText()
	case container.StateRestarting:
		return fmt.Sprintf("Restarting (%d) %s ago", s.ExitCode, units.HumanDuration(now.Sub(s.FinishedAt)))
	case container.StateRemoving:
		return "Removal In Progress"
	case container.StateDead:
		return "Dead"
	default:
		if s.FinishedAt.IsZero() {
			return "Created"
		}
		return fmt.Sprintf("Exited (%d) %s ago", s.ExitCode, units.HumanDuration(now.Sub(s.FinishedAt)))
	}
}

func (s Status) healthText() string {
	switch {
	case s.Health == nil:
		return ""
	case s.Health.Status == container.Starting:
		return " (health: starting)"
	}
	return " (" + string(s.Health.Status) + ")"
}
