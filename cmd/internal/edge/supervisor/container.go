package supervisor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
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
	"github.com/minictl/minictl/runtime/image"
)

const (
	imageName = "minictl-edge"
	// memory is well above what the proxy's own limits let it use.
	memory = 4 << 30

	socketName  = "control.sock"
	socketMount = "/run/edge"
)

// runtimeDir has a folder for each proxy that has started since the boot, named by the token in its label. In that, "id" holds its
// container's ID, and "run" is mounted into it.
func runtimeDir(execRoot string) string { return filepath.Join(execRoot, "edge") }

func (k *Supervisor) proxyDir(token string) string {
	return filepath.Join(runtimeDir(k.cfg.ExecRoot), token)
}

func (k *Supervisor) socketDir(token string) string { return filepath.Join(k.proxyDir(token), "run") }

func listTokens(execRoot string) (all []string) {
	entries, _ := os.ReadDir(runtimeDir(execRoot)) // missing until the first route
	for _, e := range entries {
		if e.IsDir() {
			all = append(all, e.Name())
		}
	}
	return all
}

// ProxyContainerIDs returns the IDs of the containers that a daemon has started as proxies. It needs no daemon.
func ProxyContainerIDs(execRoot string) (ids []string) {
	for _, token := range listTokens(execRoot) {
		if id, err := os.ReadFile(filepath.Join(runtimeDir(execRoot), token, "id")); err == nil {
			ids = append(ids, string(id))
		}
	}
	return ids
}

// createRequest describes a proxy's container. It leaves nothing to the daemon's defaults that the proxy depends on.
func (k *Supervisor) createRequest(e proxyVersion, token string) container.CreateRequest {
	return container.CreateRequest{
		Config: &container.Config{
			Image: e.image, Entrypoint: []string{k.cfg.Program.Path}, Cmd: []string{socketMount + "/" + socketName},
			Env:  []string{"LD_LIBRARY_PATH=/lib"}, // for a plain go build
			User: fmt.Sprintf("%d:%[1]d", k.cfg.Program.User), Labels: map[string]string{api.LabelEdgeProxy: token}, StopTimeout: new(stopTimeout),
		},
		HostConfig: &container.HostConfig{
			NetworkMode: container.NetworkMode(e.network), Init: new(false),
			Mounts:  []mount.Mount{{Type: mount.TypeBind, Source: k.socketDir(token), Target: socketMount}},
			CapDrop: []string{"ALL"}, SecurityOpt: []string{"no-new-privileges"}, ReadonlyRootfs: true,
			// Else a replica that takes one request on a connection, as gunicorn does, uses up all ports at 470 requests a second.
			Sysctls:   map[string]string{"net.ipv4.tcp_tw_reuse": "1"},
			Resources: container.Resources{Memory: memory},
			LogConfig: container.LogConfig{Type: "local", Config: map[string]string{"max-size": "20m", "max-file": "5"}},
		},
	}
}

// listContainers lists the proxies' containers, and forgets the proxies that have ended. k.op must be held.
func (k *Supervisor) listContainers(ctx context.Context) (all []proxyContainer, err error) {
	list, err := k.cfg.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: filters.Set{"label": {api.LabelEdgeProxy: true}}})
	if err != nil {
		return nil, err
	}

	for _, c := range list {
		// A user's container may have the label, as from an image that was committed.
		token := c.Labels[api.LabelEdgeProxy]
		if filepath.Base(k.proxyDir(token)) == token && len(c.Mounts) == 1 && c.Mounts[0].Source == k.socketDir(token) {
			all = append(all, k.describeContainer(c, token))
			k.images[c.Image] = true
		}
	}

	for _, token := range listTokens(k.cfg.ExecRoot) {
		switch i := slices.IndexFunc(all, func(in proxyContainer) bool { return in.token == token }); {
		case i >= 0 && all[i].restarting:
			k.disconnect(token)
		case i < 0 || all[i].state == container.StateExited:
			err = errors.Join(err, k.forget(token))
		}
	}
	return all, err
}

func (k *Supervisor) describeContainer(c container.Summary, token string) proxyContainer {
	in := proxyContainer{id: c.ID, token: token, version: proxyVersion{c.Image, c.HostConfig.NetworkMode}, state: c.State, defunct: true}
	in.stopped, _ = k.cfg.Containers.ContainerEnd(c.ID)
	in.restarting = k.cfg.IsRestarting(c.ID)

	k.mu.Lock()
	defer k.mu.Unlock()

	p := k.proxies[token]
	if p == nil {
		return in
	}
	if p.listening && c.State == container.StateExited && !in.stopped {
		k.cfg.Log.Warn("the proxy has ended by itself: see minictl route logs", "container", c.ID, "status", c.Status)
	}

	past := func(t time.Time, limit time.Duration) bool { return !t.IsZero() && time.Since(t) >= limit }
	in.listening = p.listening
	in.defunct = past(p.unresponsiveSince, hangTimeout) || past(p.retiredAt, retireTimeout) || len(c.NetworkSettings.Networks) == 0
	return in
}

func (k *Supervisor) createContainer(ctx context.Context, e proxyVersion) (proxyContainer, error) {
	if err := k.ensureImage(ctx, e.image); err != nil {
		return proxyContainer{}, fmt.Errorf("make its image: %w", err)
	}

	token := strings.ToLower(rand.Text()[:8])
	if err := os.MkdirAll(k.socketDir(token), 0o700); err != nil {
		return proxyContainer{}, err
	}

	made, err := k.cfg.Containers.ContainerCreate(ctx, imageName+"-"+token, api.CreateOptions{}, k.createRequest(e, token))
	return proxyContainer{id: made.ID, token: token}, err
}

func (k *Supervisor) ensureImage(ctx context.Context, name string) error {
	if _, err := k.cfg.Images.ImageInspect(ctx, name); !errdefs.IsNotFound(err) {
		return err
	}

	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(k.cfg.Program.WriteRootFS(w)) }()

	k.images[name] = true
	return k.cfg.Images.ImageImport(ctx, r, name, nil, "minictl's proxy for routes", "", image.Quiet{})
}

// removeContainers removes containers, and kills those that run.
func (k *Supervisor) removeContainers(ctx context.Context, all ...proxyContainer) error {
	var errs []error
	for _, in := range all {
		if in.state == container.StateRunning && in.defunct {
			k.cfg.Log.Warn("end a proxy that does not answer, has left its network or has had its time to retire", "container", in.id)
		}

		if err := k.cfg.Containers.ContainerRemove(ctx, in.id, true, false); err != nil && !errdefs.IsNotFound(err) {
			errs = append(errs, fmt.Errorf("remove a proxy: %w", err))
			continue
		}
		errs = append(errs, k.forget(in.token))
	}
	return errors.Join(errs...)
}

// exitStatus returns the status of a container that does not run.
func (k *Supervisor) exitStatus(ctx context.Context, id string) string {
	list, err := k.cfg.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: filters.Set{"id": {id: true}}})
	switch {
	case err != nil:
		return err.Error()
	case len(list) == 0:
		return "removed"
	case list[0].State != container.StateRunning:
		return list[0].Status
	}
	return ""
}
