package engine_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/image"
)

// A rename that had to wait for a removal must not claim the new name for a container that is gone.
func TestRenameOfAContainerThatIsRemovedMeanwhile(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	ctr := h.AddContainer(t, "old")
	ctr.MarkRemoved() // as a client sees it that found the container and then waited for its lock
	if err := h.Engine.Editor.ContainerRename(t.Context(), "old", "new"); !errdefs.IsNotFound(err) {
		t.Errorf("rename: %v", err)
	}
	if ctr, err := h.Containers.Find("new"); !errdefs.IsNotFound(err) {
		t.Errorf("found %v, %v", ctr, err)
	}
}

// slowRuntime takes its time to make a container, and fails.
type slowRuntime struct {
	host.Runtime
	making, fail chan struct{}
}

// anyImage has an image of every name.
type anyImage struct{}

func (anyImage) Images(context.Context) ([]image.Image, error) { return nil, nil }

func (anyImage) Image(context.Context, string) (image.Image, error) {
	return image.Image{ID: "sha256:1", Config: ocispec.Image{Config: ocispec.ImageConfig{Cmd: []string{"sh"}}}}, nil
}

func (r *slowRuntime) Create(context.Context, string, string, map[string]string) error {
	close(r.making)
	<-r.fail
	return errors.New("no room")
}

func (r *slowRuntime) Remove(context.Context, string) error { return nil }

func (r *slowRuntime) OCIRuntimes(context.Context) []ctrd.OCIRuntime { return nil }

// A client can find a container by name before it is complete. It then waits, and learns the outcome.
func TestContainerThatIsBeingMade(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	rt := &slowRuntime{making: make(chan struct{}), fail: make(chan struct{})}
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Runtime, cfg.Images = rt, anyImage{} })
	made := make(chan error, 1)
	go func() {
		req := mobycontainer.CreateRequest{Config: &mobycontainer.Config{Image: "busybox"}}
		_, err := h.Engine.Creator.ContainerCreate(t.Context(), "web", api.CreateOptions{}, req)
		made <- err
	}()

	<-rt.making
	ctr, err := h.Containers.Find("web")
	if err != nil {
		t.Fatal(err)
	}
	if ctr.Op.TryLock() {
		t.Error("a step may begin on half a container")
		ctr.Op.Unlock()
	}

	removed, err := h.Engine.Lifecycle.ContainerWait(t.Context(), "web", mobycontainer.WaitConditionRemoved)
	if err != nil {
		t.Fatal(err)
	}

	close(rt.fail)
	if err := <-made; err == nil {
		t.Fatal("made without room")
	}
	if len(removed) != 1 {
		t.Error("who waits for its end waits for ever")
	}
	if _, err := h.Engine.Lifecycle.ContainerStart(t.Context(), "web"); !errdefs.IsNotFound(err) {
		t.Errorf("start: %v", err)
	}

	ctr.Op.Lock()
	defer ctr.Op.Unlock()

	if !ctr.Removed() {
		t.Error("who had found it before does not know that it is no more")
	}
}

// TestRefusedAtCreate: what can never start is refused before anything is there, and not as missing: clients would pull.
func TestRefusedAtCreate(t *testing.T) {
	e := hosttest.New(t, memstore.New(), "a")
	e.Reconfigure(t, func(cfg *host.Config) { cfg.Runtime, cfg.Images = &slowRuntime{}, anyImage{} })
	bind := func(source string) []mount.Mount {
		return []mount.Mount{{Type: mount.TypeBind, Source: source, Target: "/b"}}
	}

	for want, h := range map[string]*mobycontainer.HostConfig{
		"bind source path does not exist: /nosuch":                       {Mounts: bind("/nosuch")},
		"/dev/null/x: not a directory":                                   {Mounts: bind("/dev/null/x")},
		"No such container: nosuch":                                      {PidMode: "container:nosuch"},
		"No such container: other":                                       {IpcMode: "container:other"},
		"could not get container for db: No such container: db":          {Links: []string{"db:x"}},
		"bad format for links: db:x:y":                                   {Links: []string{"db:x:y"}},
		"host type networking can't be used with links":                  {Links: []string{"db"}, NetworkMode: "host"},
		"container type network can't be used with links. This would":    {Links: []string{"db"}, NetworkMode: "container:x"},
		"the empty string is not permitted as an annotation key":         {Annotations: map[string]string{"": ""}},
		`invalid mount config for type "what": mount type unknown`:       {Mounts: []mount.Mount{{Type: "what", Target: "/b"}}},
		"invalid CPU shares (-1): value must be a positive integer":      {Resources: mobycontainer.Resources{CPUShares: -1}},
		"invalid volume specification: 'a:b:c:d': want [SOURCE:]TARGET[": {Binds: []string{"a:b:c:d"}},
	} {
		req := mobycontainer.CreateRequest{Config: &mobycontainer.Config{Image: "busybox"}, HostConfig: h}
		_, err := e.Engine.Creator.ContainerCreate(t.Context(), "web", api.CreateOptions{}, req)
		if !errdefs.IsInvalidArgument(err) || errdefs.IsNotFound(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}

	if left := e.Containers.All(); len(left) > 0 {
		t.Errorf("%d containers left", len(left))
	}
}
