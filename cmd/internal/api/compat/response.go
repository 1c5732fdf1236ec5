package compat

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/system"
)

// moby's Go types are newer than the API version that minictl announces. This file adds back the fields that API 1.51
// still has, because scripts read them: docker inspect -f '{{.NetworkSettings.IPAddress}}'.

// Container is a container as API 1.51 shows it. Its fields shadow those of the embedded type.
type Container struct {
	container.InspectResponse
	GraphDriver     graphDriver
	Config          *legacyConfig
	NetworkSettings *legacyNetworkSettings
}

type legacyConfig struct {
	*container.Config
	MacAddress network.HardwareAddr `json:",omitempty"`
}

// graphDriver describes layer storage, as docker does for containerd's image store.
type graphDriver struct {
	Data map[string]string
	Name string
}

// legacyNetworkSettings repeats the default bridge's endpoint at the top level.
type legacyNetworkSettings struct {
	Bridge                 string
	HairpinMode            bool
	LinkLocalIPv6Address   string
	LinkLocalIPv6PrefixLen int
	SecondaryIPAddresses   []string
	SecondaryIPv6Addresses []string
	*container.NetworkSettings
	EndpointID          string
	Gateway             netip.Addr
	GlobalIPv6Address   netip.Addr
	GlobalIPv6PrefixLen int
	IPAddress           netip.Addr
	IPPrefixLen         int
	IPv6Gateway         netip.Addr
	MacAddress          network.HardwareAddr
}

// addLegacyAliases adds the container's short ID and hostname to its aliases on user-defined networks. Clients before API
// 1.45 expect them, and docker-compose 1 reconnects a container that lacks them.
func addLegacyAliases(info container.InspectResponse) {
	if info.NetworkSettings == nil || info.Config == nil || len(info.ID) < 12 {
		return
	}
	for name, e := range info.NetworkSettings.Networks {
		if e == nil || !container.NetworkMode(name).IsUserDefined() {
			continue
		}
		for _, alias := range []string{info.ID[:12], info.Config.Hostname} {
			if alias != "" && !slices.Contains(e.Aliases, alias) {
				e.Aliases = append(slices.Clip(e.Aliases), alias)
			}
		}
	}
}

// Container adds the legacy fields to an inspect response. The network fields describe the default bridge.
func (v Version) Container(info container.InspectResponse, requestedMAC network.HardwareAddr) Container {
	if !v.Since(45) {
		addLegacyAliases(info)
	}

	out := Container{InspectResponse: info, GraphDriver: graphDriver{Name: info.Driver}}
	if info.Config != nil {
		out.Config = &legacyConfig{info.Config, requestedMAC}
	}
	if info.NetworkSettings == nil {
		return out
	}
	set := &legacyNetworkSettings{NetworkSettings: info.NetworkSettings}
	if e := info.NetworkSettings.Networks[network.NetworkBridge]; e != nil {
		set.EndpointID = e.EndpointID
		set.MacAddress = e.MacAddress
		set.Gateway = e.Gateway
		set.IPAddress = e.IPAddress
		set.IPPrefixLen = e.IPPrefixLen
		set.IPv6Gateway = e.IPv6Gateway
		set.GlobalIPv6Address = e.GlobalIPv6Address
		set.GlobalIPv6PrefixLen = e.GlobalIPv6PrefixLen
	}
	out.NetworkSettings = set
	return out
}

// Event is an event as API 1.51 shows it, with the legacy fields of container and image events.
type Event struct {
	Status string `json:"status,omitempty"`
	ID     string `json:"id,omitempty"`
	From   string `json:"from,omitempty"`
	events.Message
}

// NewEvent adds the legacy fields to an event. Image events have no From.
func NewEvent(m events.Message) Event {
	e := Event{Message: m}
	switch m.Type {
	case events.ContainerEventType:
		e.Status = string(m.Action)
		e.ID = m.Actor.ID
		e.From = m.Actor.Attributes["image"]
	case events.ImageEventType:
		e.Status = string(m.Action)
		e.ID = m.Actor.ID
	}
	return e
}

// NetworkSummary is a network in a list. Docker always includes an empty Containers.
type NetworkSummary struct {
	network.Summary
	Containers map[string]network.EndpointResource
}

// Image is an image as API 1.51 shows it, including fields that are present when empty.
type Image struct {
	image.InspectResponse
	Parent          string
	Comment         string
	DockerVersion   string
	Author          string
	Config          map[string]any
	GraphDriver     graphDriver
	VirtualSize     int64          `json:",omitempty"` // until 1.43
	Container       *string        `json:",omitempty"` // until 1.44, like ContainerConfig
	ContainerConfig map[string]any `json:",omitempty"`
}

// Image adds the legacy fields that v has to an image's inspect response.
func (v Version) Image(info image.InspectResponse, parent string) (Image, error) {
	out := Image{
		InspectResponse: info,
		Parent:          parent,
		Comment:         info.Comment,
		Author:          info.Author,
		GraphDriver:     graphDriver{Name: "overlayfs"},
	}
	if !v.Since(44) {
		out.VirtualSize = info.Size
		out.Created = cmp.Or(info.Created, time.Time{}.Format(time.RFC3339Nano))
	}

	var err error
	if out.Config, err = v.imageConfig(info.Config); err != nil {
		return out, err
	}
	if !v.Since(45) {
		// docker-compose 1 reads this to find the volumes that a recreated container inherits.
		out.Container = new(string)
		out.ContainerConfig = out.Config
	}
	return out, nil
}

// imageConfig returns config with all the keys that v includes when unset. Scripts and Python clients fail on a missing
// key.
func (v Version) imageConfig(config *dockerspec.DockerOCIImageConfig) (map[string]any, error) {
	out := map[string]any{
		"Cmd": nil, "Entrypoint": nil, "Env": nil, "Labels": nil, "OnBuild": nil, "User": "", "Volumes": nil, "WorkingDir": "",
	}
	if !v.Since(50) { // container fields, always empty
		maps.Copy(out, map[string]any{
			"Hostname": "", "Domainname": "", "Image": "",
			"AttachStdin": false, "AttachStdout": false, "AttachStderr": false, "Tty": false, "OpenStdin": false, "StdinOnce": false,
		})
	}
	if config == nil {
		return out, nil
	}

	doc, err := json.Marshal(config)
	if err != nil {
		return nil, fmt.Errorf("show an image's configuration: %w", err)
	}
	if err := json.Unmarshal(doc, &out); err != nil {
		return nil, fmt.Errorf("show an image's configuration: %w", err)
	}
	return out, nil
}

// ImageSummary is an image in a list. Clients before API 1.44 expect VirtualSize, which equals Size.
type ImageSummary struct {
	image.Summary
	VirtualSize int64 `json:",omitempty"` // until 1.43
}

// Images converts an image list to the form of v. Manifests are kept only if requested, and if v has them.
func (v Version) Images(list []image.Summary, manifests bool) []ImageSummary {
	out := make([]ImageSummary, 0, len(list))
	for _, i := range list {
		if !v.Since(47) || !manifests {
			i.Manifests = nil
		}
		i.RepoTags = append([]string{}, i.RepoTags...)
		i.RepoDigests = append([]string{}, i.RepoDigests...) // never null
		one := ImageSummary{Summary: i}
		if !v.Since(44) {
			one.VirtualSize = i.Size
		}
		out = append(out, one)
	}
	return out
}

// Info is the daemon's description with the fields of older versions.
type Info struct {
	system.Info
	ContainerdCommit, RuncCommit, InitCommit commit
	BridgeNfIptables, BridgeNfIp6tables      *bool `json:",omitempty"` // until 1.49, and always false
}

type commit struct {
	ID       string
	Expected string `json:",omitempty"` // until 1.48
}

// Info adds the legacy fields that v has to the daemon's description.
func (v Version) Info(info system.Info) Info {
	show := func(c system.Commit) commit {
		if v.Since(49) {
			return commit{ID: c.ID}
		}
		return commit{ID: c.ID, Expected: c.ID}
	}

	out := Info{Info: info}
	out.ContainerdCommit = show(info.ContainerdCommit)
	out.RuncCommit = show(info.RuncCommit)
	out.InitCommit = show(info.InitCommit)
	if !v.Since(50) {
		out.BridgeNfIptables = new(false)
		out.BridgeNfIp6tables = new(false)
	}
	return out
}
