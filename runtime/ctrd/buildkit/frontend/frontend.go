// Package frontend is shared by the clients of BuildKit's Dockerfile frontend: minictl build, and the daemon on behalf
// of docker's classic builder. It compiles on every system.
package frontend

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/buildkit/client"
	gateway "github.com/moby/buildkit/frontend/gateway/pb"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/auth"
	"github.com/moby/buildkit/util/grpcerrors"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/minictl/minictl/runtime/image"
)

// Names that dockerd's builder has established.
const (
	// Name is that of the Dockerfile frontend.
	Name = "dockerfile.v0"
	// Exporter makes a build's result one of the host's images.
	Exporter = "moby"
	// LabelHostGateway is the worker label with the address that replaces host-gateway in --add-host.
	LabelHostGateway = "org.mobyproject.buildkit.worker.moby.host-gateway-ip"
)

// Attrs translates build options into the frontend's attributes. The caller adds a context that is not remote.
func Attrs(o image.Build) map[string]string {
	a := map[string]string{}
	set := func(key, value string) {
		if value != "" {
			a[key] = value
		}
	}
	set("filename", o.Dockerfile)
	set("target", o.Target)
	set("platform", o.Platform)
	set("context", o.Remote)
	set("force-network-mode", o.Network)
	set("add-hosts", strings.Join(hosts(o.ExtraHosts), ","))
	set("ulimit", strings.Join(o.Ulimits, ","))
	set("cache-from", strings.Join(o.CacheFrom, ","))
	if o.ShmSize > 0 {
		a["shm-size"] = strconv.FormatInt(o.ShmSize, 10)
	}

	if o.NoCache {
		a["no-cache"] = ""
	}
	if o.Pull {
		a["image-resolve-mode"] = "pull"
	}

	for k, v := range o.Args {
		a["build-arg:"+k] = v
	}

	for k, v := range o.Labels {
		a["label:"+k] = v
	}
	return a
}

// hosts turns docker's name:address into the frontend's name=address; an IPv6 address has colons of its own.
func hosts(extra []string) []string {
	out := make([]string, 0, len(extra))
	for _, h := range extra {
		name, addr, _ := strings.Cut(h, ":")
		out = append(out, name+"="+addr)
	}
	return out
}

// Entitlements returns the permissions that the options need.
func Entitlements(o image.Build) []string {
	if o.Network == "host" {
		return []string{"network.host"}
	}
	return nil
}

// InlineCache returns the export that the build argument BUILDKIT_INLINE_CACHE asks for. BuildKit leaves that to its clients.
func InlineCache(o image.Build) []client.CacheOptionsEntry {
	if wanted, _ := strconv.ParseBool(o.Args["BUILDKIT_INLINE_CACHE"]); wanted {
		return []client.CacheOptionsEntry{{Type: "inline"}}
	}
	return nil
}

// Credentials returns the part of a session that serves registries' credentials. find gets a registry's host as
// image.RegistryHost spells it. The builder trades them for tokens, so the client need not reach the registry.
func Credentials(find func(registry string) (image.Auth, error)) session.Attachable {
	return credentials{find: find}
}

type credentials struct {
	auth.UnimplementedAuthServer
	find func(registry string) (image.Auth, error)
}

// Register implements session.Attachable.
func (c credentials) Register(s *grpc.Server) { auth.RegisterAuthServer(s, c) }

// Credentials implements auth.AuthServer; empty ones mean that there are none.
func (c credentials) Credentials(_ context.Context, req *auth.CredentialsRequest) (*auth.CredentialsResponse, error) {
	a, err := c.find(image.RegistryHost(req.Host))
	if a.IdentityToken != "" {
		return &auth.CredentialsResponse{Secret: a.IdentityToken}, err
	}
	return &auth.CredentialsResponse{Username: a.Username, Secret: a.Password}, err
}

// Error returns BuildKit's message without a prefix, since the cause is usually a mistake in the Dockerfile.
func Error(err error) error {
	if grpcerrors.Code(err) == codes.Unavailable {
		return errdefs.ErrUnavailable.WithMessage("build: BuildKit went away (" + Reason(err) + "): build again; finished steps are cached")
	}
	if exit, ok := errors.AsType[*gateway.ExitError](err); ok {
		message := Reason(err)
		if exit.ExitCode == ExitKilled {
			message += ": the step was killed, most likely because the host has run out of memory: add memory or swap, or build elsewhere"
		}
		return &image.StepError{Message: message, ExitCode: int(exit.ExitCode)}
	}
	return errors.New(Reason(err))
}

// ExitKilled is the exit code of a step that SIGKILL has ended.
const ExitKilled = 137

// Reason returns an error's message without gRPC's prefixes.
func Reason(err error) string {
	text := err.Error()
	if s, ok := status.FromError(err); ok && s.Message() != "" {
		text = s.Message()
	}
	return prefixes.ReplaceAllString(text, "")
}

// prefixes matches the texts that BuildKit's client and gRPC put before the cause of an error.
var prefixes = regexp.MustCompile(`^((failed to (solve|receive status|run Build function)|error reading from server): |rpc error: code = \w+ desc = )*`)
