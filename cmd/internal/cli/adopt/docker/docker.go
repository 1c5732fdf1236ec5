// Package docker is adopt's client of Docker's own engine. It reads what runs there, and stops and starts a move's containers.
package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"
)

// DefaultHost is the address of Docker's socket.
const DefaultHost = "unix:///var/run/docker.sock"

// Engine is Docker's daemon on this machine.
type Engine struct {
	// Root is the directory of its data.
	Root string

	client *client.Client
}

// Connect returns the engine at an address, unless its data cannot be taken over.
func Connect(ctx context.Context, host string) (*Engine, error) {
	if !strings.HasPrefix(host, "unix://") {
		return nil, fmt.Errorf("invalid --docker-host %q: adopt reads Docker's files, so it needs a unix:// socket of this machine", host)
	}
	cl, err := client.New(client.WithHost(host))
	if err != nil {
		return nil, fmt.Errorf("invalid --docker-host %q: %w", host, err)
	}

	info, err := cl.Info(ctx, client.InfoOptions{})
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil { // not wrapped, or the advice would be about minictl's daemon
		return nil, fmt.Errorf("ask Docker at %s: %s\nStart Docker, or name its socket with --docker-host", host, err.Error())
	}
	version, err := cl.ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return nil, wrap("ask Docker for its version", err)
	}

	const byHand = ": bring the volumes over with minictl volume import, and then deploy"
	hasOption := func(name string) bool {
		return slices.ContainsFunc(info.Info.SecurityOptions, func(option string) bool { return option == "name="+name })
	}
	switch {
	case slices.ContainsFunc(version.Components, func(c system.ComponentVersion) bool { return strings.HasPrefix(c.Name, "Podman") }):
		return nil, errors.New("adopt does not support Podman" + byHand)
	case hasOption("rootless"), hasOption("userns"):
		return nil, errors.New("adopt does not support rootless Docker or userns-remap, whose files have other owners" + byHand)
	}
	return &Engine{Root: info.Info.DockerRootDir, client: cl}, nil
}

// SaveImage returns an image as an archive.
func (e *Engine) SaveImage(ctx context.Context, id string) (io.ReadCloser, error) {
	archive, err := e.client.ImageSave(ctx, []string{id})
	return archive, wrap("read the image from Docker", err)
}

// wrap keeps only the text of an error of the connection, because the command line would take it for one of minictl's daemon.
func wrap(action string, err error) error {
	switch {
	case err == nil:
		return nil
	case client.IsErrConnectionFailed(err):
		return fmt.Errorf("%s: %s", action, err.Error())
	}
	return fmt.Errorf("%s: %w", action, err)
}
