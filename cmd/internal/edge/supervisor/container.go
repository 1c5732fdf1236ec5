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

// directory has a folder for each proxy that has started since the boot, named by the token in its label. In that, "id" holds its
// container's ID, and "run" is mounted into it.
func directory(execRoot string) string { return filepath.Join(execRoot, "edge") }

func (k *Supervisor) folder(token string) string {
	return filepath.Join(directory(k.cfg.ExecRoot), token)
}

func (k *Supervisor) shared(token string) string { return filepath.Join(k.folder(token), "run") }

func tokens(execRoot string) (all []string) {
	entries, _ := os.ReadDir(directory(execRoot)) // missing until the first route
	for _, e := range entries {
		if e.IsDir() {
			all = append(all, e.Name())
		}
	}
	return all
}

// Proxies returns the IDs of the containers that a daemon has started as proxies. It needs no daemon.
func Proxies(execRoot string) (ids []string) {
	for _, token := range tokens(execRoot) {
		if id, err := os.ReadFile(filepath.Join(directory(execRoot), token, "id")); err == nil {
			ids = append(ids, string(id))
		}
	}
	return ids
}

// request describes a proxy's container. It leaves nothing to the daemon's defaults that the proxy depends on.
func (k *Supervisor) request(e edition, token string) container.CreateRequest {
	return container.CreateRequest{
		Config: &container.Config{
			Image: e.image, Entrypoint: []string{k.cfg.Program.Path}, Cmd: []string{socketMount + "/" + socketName},
			Env:  []string{"LD_LIBRARY_PATH=/lib"}, // for a plain go build
			User: fmt.Sprintf("%d:%[1]d", k.cfg.Program.User), Labels: map[string]string{api.LabelEdgeProxy: token}, StopTimeout: new(stopTimeout),
		},
		HostConfig: &container.HostConfig{
			NetworkMode: container.NetworkMode(e.network), Init: new(false),
			Mounts:  []mount.Mount{{Type: mount.TypeBind, Source: k.shared(token), Target: socketMount}},
			CapDrop: []string{"ALL"}, SecurityOpt: []string{"no-new-privileges"}, ReadonlyRootfs: true,
			// Else a replica that takes one request on a connection, as gunicorn does, uses up all ports at 470 requests a second.
			Sysctls:   map[string]string{"net.ipv4.tcp_tw_reuse": "1"},
			Resources: container.Resources{Memory: memory},
			LogConfig: container.LogConfig{Type: "local", Config: map[string]string{"max-size": "20m", "max-file": "5"}},
		},
	}
}

// instances lists the proxies' containers, and forgets the proxies that have ended. k.op must be held.
func (k *Supervisor) instances(ctx context.Context) (all []instance, err error) {
	list, err := k.cfg.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: filters.Set{"label": {api.LabelEdgeProxy: true}}})
	if err != nil {
		return nil, err
	}

	for _, c := range list {
		// A user's container may have the label, as from an image that was committed.
		token := c.Labels[api.LabelEdgeProxy]
		if filepath.Base(k.folder(token)) == token && len(c.Mounts) == 1 && c.Mounts[0].Source == k.shared(token) {
			all = append(all, k.instance(c, token))
			k.images[c.Image] = true
		}
	}

	for _, token := range tokens(k.cfg.ExecRoot) {
		switch i := slices.IndexFunc(all, func(in instance) bool { return in.token == token }); {
		case i >= 0 && all[i].restarting:
			k.hangUp(token)
		case i < 0 || all[i].state == container.StateExited:
			err = errors.Join(err, k.forget(token))
		}
	}
	return all, err
}

func (k *Supervisor) instance(c container.Summary, token string) instance {
	in := instance{id: c.ID, token: token, edition: edition{c.Image, c.HostConfig.NetworkMode}, state: c.State, lost: true}
	in.stopped, _ = k.cfg.Containers.ContainerEnd(c.ID)
	in.restarting = k.cfg.Restarting(c.ID)

	k.mu.Lock()
	defer k.mu.Unlock()

	p := k.proxies[token]
	if p == nil {
		return in
	}
	if p.listens && c.State == container.StateExited && !in.stopped {
		k.cfg.Log.Warn("the proxy has ended by itself: see minictl route logs", "container", c.ID, "status", c.Status)
	}

	past := func(t time.Time, limit time.Duration) bool { return !t.IsZero() && time.Since(t) >= limit }
	in.listens = p.listens
	in.lost = past(p.silent, hangTimeout) || past(p.retired, retireTimeout) || len(c.NetworkSettings.Networks) == 0
	return in
}

func (k *Supervisor) create(ctx context.Context, e edition) (instance, error) {
	if err := k.makeImage(ctx, e.image); err != nil {
		return instance{}, fmt.Errorf("make its image: %w", err)
	}

	token := strings.ToLower(rand.Text()[:8])
	if err := os.MkdirAll(k.shared(token), 0o700); err != nil {
		return instance{}, err
	}

	made, err := k.cfg.Containers.ContainerCreate(ctx, imageName+"-"+token, api.CreateOptions{}, k.request(e, token))
	return instance{id: made.ID, token: token}, err
}

func (k *Supervisor) makeImage(ctx context.Context, name string) error {
	if _, err := k.cfg.Images.ImageInspect(ctx, name); !errdefs.IsNotFound(err) {
		return err
	}

	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(k.cfg.Program.Write(w)) }()

	k.images[name] = true
	return k.cfg.Images.ImageImport(ctx, r, name, nil, "minictl's proxy for routes", "", image.Quiet{})
}

// remove removes containers, and kills those that run.
func (k *Supervisor) remove(ctx context.Context, all ...instance) error {
	var errs []error
	for _, in := range all {
		if in.state == container.StateRunning && in.lost {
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

// ended returns the status of a container that does not run.
func (k *Supervisor) ended(ctx context.Context, id string) string {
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
