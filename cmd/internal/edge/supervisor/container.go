package supervisor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/edge/spool"
	"github.com/minictl/minictl/runtime/oomscore"
)

const (
	// memoryLimit is the memory limit of the proxy's container. The proxy's own limits keep it well below that.
	memoryLimit = 4 << 30
	// stopTimeoutSeconds is how long a proxy may finish its requests when its host leaves the cluster or shuts down.
	stopTimeoutSeconds = 5
)

// createContainer creates a container for the reverse proxy, and its image if necessary.
func (s *Supervisor) createContainer(ctx context.Context, version proxyVersion) (proxyContainer, error) {
	if err := s.ensureImage(ctx, version.image); err != nil {
		return proxyContainer{}, fmt.Errorf("make its image: %w", err)
	}

	// The token is the proxy's random name. It links the container, by a label, to the proxy's runtime directory.
	token := strings.ToLower(rand.Text()[:8])
	if err := os.MkdirAll(s.socketDir(token), 0o700); err != nil {
		return proxyContainer{}, err
	}

	created, err := s.cfg.Containers.ContainerCreate(ctx, imageName+"-"+token, api.CreateOptions{}, s.createRequest(version, token))
	return proxyContainer{id: created.ID, token: token}, err
}

// createRequest returns the configuration of a proxy's container. It sets every option that the proxy depends on, so
// that the daemon's defaults do not matter.
func (s *Supervisor) createRequest(version proxyVersion, token string) container.CreateRequest {
	return container.CreateRequest{
		Config: &container.Config{
			Image:       version.image,
			Entrypoint:  []string{s.cfg.Program.Path},
			Cmd:         []string{socketMount + "/" + socketName},
			Env:         []string{"LD_LIBRARY_PATH=/lib"}, // a plain `go build` links the program dynamically
			User:        fmt.Sprintf("%d:%[1]d", s.cfg.Program.User),
			Labels:      map[string]string{api.LabelEdgeProxy: token},
			StopTimeout: new(stopTimeoutSeconds),
		},
		HostConfig: &container.HostConfig{
			NetworkMode:    container.NetworkMode(version.network),
			Init:           new(false),
			Mounts:         []mount.Mount{{Type: mount.TypeBind, Source: s.socketDir(token), Target: socketMount}},
			CapDrop:        []string{"ALL"},
			SecurityOpt:    []string{"no-new-privileges"},
			ReadonlyRootfs: true,
			OomScoreAdj:    oomscore.OfHost().Protected,
			// Without tcp_tw_reuse, an upstream that takes one request per connection, as gunicorn does, uses up the
			// proxy's local ports at 470 requests a second.
			Sysctls: map[string]string{"net.ipv4.tcp_tw_reuse": "1"},
			Resources: container.Resources{
				Memory:  memoryLimit,
				Ulimits: []*container.Ulimit{{Name: "fsize", Soft: spool.MaxFileBytes, Hard: spool.MaxFileBytes}},
			},
			LogConfig: container.LogConfig{Type: "local", Config: map[string]string{"max-size": "20m", "max-file": "5"}},
		},
	}
}

// listContainers returns the proxies' containers. It also records their images for later removal, and forgets the
// proxies that have exited. s.reconcileMu must be held.
func (s *Supervisor) listContainers(ctx context.Context) ([]proxyContainer, error) {
	opts := api.ListOptions{All: true, Filters: filters.Set{"label": {api.LabelEdgeProxy: true}}}
	summaries, err := s.cfg.Containers.ContainerList(ctx, opts)
	if err != nil {
		return nil, err
	}

	var containers []proxyContainer
	for _, summary := range summaries {
		// The label alone proves nothing: a user's container can inherit it from a committed image.
		token := summary.Labels[api.LabelEdgeProxy]
		isValidToken := filepath.Base(s.proxyDir(token)) == token
		mountsSocketDir := len(summary.Mounts) == 1 && summary.Mounts[0].Source == s.socketDir(token)
		if isValidToken && mountsSocketDir {
			containers = append(containers, s.describeContainer(summary, token))
			s.images[summary.Image] = true
		}
	}
	return containers, s.forgetExitedProxies(containers)
}

// forgetExitedProxies drops the connection and the runtime directory of each proxy whose container has exited or is
// missing from containers.
func (s *Supervisor) forgetExitedProxies(containers []proxyContainer) error {
	var errs []error
	for _, token := range listTokens(s.cfg.ExecRoot) {
		i := slices.IndexFunc(containers, func(c proxyContainer) bool { return c.token == token })
		exists := i >= 0

		switch {
		case exists && containers[i].restarting:
			// Keep the directory, which `docker restart` is about to mount again.
			s.disconnect(token)
		case !exists || containers[i].state == container.StateExited:
			errs = append(errs, s.forget(token))
		}
	}
	return errors.Join(errs...)
}

// describeContainer combines the engine's summary of a container with the state of the connection to its proxy.
func (s *Supervisor) describeContainer(summary container.Summary, token string) proxyContainer {
	stopped, _ := s.cfg.Containers.ContainerEnd(summary.ID)
	c := proxyContainer{
		id:         summary.ID,
		token:      token,
		version:    proxyVersion{image: summary.Image, network: summary.HostConfig.NetworkMode},
		state:      summary.State,
		stopped:    stopped,
		restarting: s.cfg.IsRestarting(summary.ID),
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	p := s.proxies[token]
	if p == nil {
		// Without a connection, the daemon cannot control the proxy.
		c.defunct = true
		return c
	}

	hasCrashed := p.listening && c.state == container.StateExited && !c.stopped
	if hasCrashed {
		s.cfg.Log.Warn("the proxy has ended by itself: see minictl route logs", "container", c.id, "status", summary.Status)
	}

	isHung := !p.unresponsiveSince.IsZero() && time.Since(p.unresponsiveSince) >= responseTimeout
	isLateToExit := !p.retiredAt.IsZero() && time.Since(p.retiredAt) >= retireTimeout
	c.defunct = isHung || isLateToExit || len(summary.NetworkSettings.Networks) == 0
	c.listening = p.listening
	c.frozen = p.frozen
	return c
}

// removeContainers removes containers by force, which kills the running ones. It continues after an error.
func (s *Supervisor) removeContainers(ctx context.Context, containers ...proxyContainer) error {
	var errs []error
	for _, c := range containers {
		if c.state == container.StateRunning && c.defunct {
			s.cfg.Log.Warn("end a proxy that does not answer, has left its network or has had its time to retire", "container", c.id)
		}

		if err := s.cfg.Containers.ContainerRemove(ctx, c.id, true, false); err != nil && !errdefs.IsNotFound(err) {
			errs = append(errs, fmt.Errorf("remove a proxy: %w", err))
			continue
		}
		errs = append(errs, s.forget(c.token))
	}
	return errors.Join(errs...)
}

// exitStatus describes how a container has ended, for an error message. It returns "" if the container is running.
func (s *Supervisor) exitStatus(ctx context.Context, id string) string {
	summaries, err := s.cfg.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: filters.Set{"id": {id: true}}})
	switch {
	case err != nil:
		return err.Error()
	case len(summaries) == 0:
		return "removed"
	case summaries[0].State != container.StateRunning:
		return summaries[0].Status
	}
	return ""
}
