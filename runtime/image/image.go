// Package image implements docker's rules for images: parsing and resolving references, planning removals and
// validating archives. It depends on neither containerd nor the network.
package image

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Image is one image of this host, however many names it has.
type Image struct {
	// ID is the digest of the image's configuration, such as sha256:1f2e…: the same on every host.
	ID string
	// Parent is the ID of the image that this one's manifest names as its base, if that is on this host.
	Parent string
	// Base is the digest of that image's manifest, wherever it is.
	Base digest.Digest
	// RepoTags are its names as docker shows them (busybox:latest), sorted; none for a dangling image.
	RepoTags []string
	// RepoDigests name it by the digest a registry knows it by (busybox@sha256:…), sorted; none if it was never pulled.
	RepoDigests []string
	// Created is the build time, or zero if unknown.
	Created time.Time
	// Tagged is when the image was last tagged on this host, or zero.
	Tagged time.Time
	// Size is the disk usage of the unpacked layers, in bytes.
	Size int64
	// Config is the OCI image configuration: command, environment, exposed ports, labels, platform, history.
	Config ocispec.Image
	// Docker holds docker's extensions to Config, such as the health check and the shell.
	Docker dockerspec.DockerOCIImageConfigExt
	// Target describes its manifest.
	Target ocispec.Descriptor
	// Content is the size of the manifest, the configuration and the (usually compressed) layer blobs, in bytes.
	Content int64
	// Labels are the configuration's, never nil.
	Labels map[string]string
}

// Layer is one layer of an image.
type Layer struct {
	Chain string // chain ID: the digest of this layer and all below it
	Size  int64  // disk usage in bytes
}

// Progress receives the progress of a long operation.
type Progress interface {
	// Status is a line such as ("Pulling fs layer", "4abcf2066143", 0, 0); bytes, total 0 means unknown.
	Status(status, id string, current, total int64)
	// Stream is plain text, such as "Loaded image: busybox:latest\n".
	Stream(text string)
}

// Removed is one step of a removal, as DELETE /images answers it; exactly one field is set.
type Removed struct {
	Untagged string // a name, docker's short form
	Deleted  string // an ID
}

// Auth holds registry credentials, in the format of the X-Registry-Auth header.
type Auth struct {
	Username      string `json:"username"`
	Password      string `json:"password"`
	ServerAddress string `json:"serveraddress"`
	IdentityToken string `json:"identitytoken"` // an OAuth refresh token
	RegistryToken string `json:"registrytoken"` // a bearer token, used as it is
}

// ParseAuth reads an X-Registry-Auth header: base64url JSON, where older clients leave out the padding or use the
// standard alphabet. Empty text, and an empty object, mean no credentials: nil.
func ParseAuth(header string) (*Auth, error) {
	if header == "" {
		return nil, nil
	}

	js, err := decodeHeader(header)
	if err != nil {
		return nil, err
	}

	var a Auth
	if err := json.Unmarshal(js, &a); err != nil {
		return nil, fmt.Errorf("read registry credentials: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	if a.Username == "" && a.Password == "" && a.IdentityToken == "" && a.RegistryToken == "" {
		return nil, nil
	}
	return &a, nil
}

// ParseAuths parses a build's X-Registry-Config header, base64url JSON of credentials by registry address. The header
// may be empty.
func ParseAuths(header string) (map[string]Auth, error) {
	js, err := decodeHeader(header)
	if err != nil || len(js) == 0 {
		return nil, err
	}
	var all map[string]Auth
	if err := json.Unmarshal(js, &all); err != nil {
		return nil, fmt.Errorf("read registry credentials: %w: %w", err, errdefs.ErrInvalidArgument)
	}

	// Keys may be URLs. An entry under the bare host is newer, and wins.
	out := map[string]Auth{}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		host := RegistryHost(key)
		if _, ok := all[host]; !ok || host == key {
			out[host] = all[key]
		}
	}
	return out, nil
}

// hub is the address under which docker login stores docker.io's credentials.
const hub = "https://index.docker.io/v1/"

// RegistryHost normalizes a server address, which may be a URL, to host[:port].
func RegistryHost(server string) string {
	if server == "" || server == hub || server == "docker.io" || server == "index.docker.io" || server == "registry-1.docker.io" {
		return "docker.io"
	}
	_, after, found := strings.Cut(server, "://")
	if !found {
		after = server
	}
	host, _, _ := strings.Cut(after, "/")
	return host
}

// decodeHeader accepts both base64 alphabets, with or without padding.
func decodeHeader(header string) ([]byte, error) {
	text := strings.TrimRight(strings.NewReplacer("+", "-", "/", "_").Replace(header), "=")
	js, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("read registry credentials: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	return js, nil
}

// ShortID returns the first twelve hex digits of an ID or digest.
func ShortID(id string) string {
	_, hex, ok := strings.Cut(id, ":")
	if !ok {
		hex = id
	}
	return hex[:min(12, len(hex))]
}

// Quiet is a Progress that discards everything.
type Quiet struct{}

// Status implements Progress.
func (Quiet) Status(string, string, int64, int64) {}

// Stream implements Progress.
func (Quiet) Stream(string) {}
