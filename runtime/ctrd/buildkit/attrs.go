package buildkit

import (
	"context"
	"strconv"
	"strings"

	"github.com/containerd/platforms"
	"github.com/moby/buildkit/session/auth"
	"google.golang.org/grpc"

	"github.com/minictl/minictl/runtime/image"
)

// store is the name of the local image store among a build's OCI sources.
const store = "minictl"

// attrs translates build options into attributes of BuildKit's Dockerfile frontend. Build adds the uploaded context.
func attrs(o image.Build) map[string]string {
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

// localImages maps every local image name to a named context, because FROM and COPY --from prefer local images to a
// registry in docker build. The frontend reads only those that the Dockerfile uses.
func localImages(here []image.Image) map[string]string {
	out := map[string]string{}
	for _, i := range here {
		platform := platforms.FormatAll(platforms.Normalize(i.Config.Platform))
		for _, name := range append(append([]string{}, i.RepoTags...), i.RepoDigests...) {
			out["context:"+strings.TrimSuffix(name, ":latest")+"::"+platform] = "oci-layout://" + store + "@" + i.Target.Digest.String()
		}
	}
	return out
}

// credentials serves registry credentials to BuildKit.
type credentials struct {
	auth.UnimplementedAuthServer
	by map[string]image.Auth
}

// Register implements session.Attachable.
func (c credentials) Register(s *grpc.Server) { auth.RegisterAuthServer(s, c) }

// Credentials implements auth.AuthServer; empty ones mean that there are none.
func (c credentials) Credentials(_ context.Context, req *auth.CredentialsRequest) (*auth.CredentialsResponse, error) {
	a := c.by[image.RegistryHost(req.Host)]
	if a.IdentityToken != "" {
		return &auth.CredentialsResponse{Secret: a.IdentityToken}, nil
	}
	return &auth.CredentialsResponse{Username: a.Username, Secret: a.Password}, nil
}
