package endpoints

import (
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/runtime/container"
)

func TestEndpointOptions(t *testing.T) {
	for name, ok := range map[string]bool{
		"eth0": true, "wan-1.7": true, "": false, "lo": false, "..": false, "a/b": false, "a b": false, "0123456789abcdef": false,
	} {
		if err := checkDriverOpts(map[string]string{optionIfname: name}); (err == nil) != ok || err != nil && !errdefs.IsInvalidArgument(err) {
			t.Errorf("ifname %q: %v", name, err)
		}
	}

	for s, ok := range map[string]bool{
		"net.ipv4.conf.IFNAME.log_martians=1": true, "net.ipv4.conf.ifname.log_martians=1,net.ipv6.conf.IFNAME.accept_ra=2": true,
		"": false, "net.ipv4.conf.eth0.log_martians=1": false, "net.ipv4.ip_forward=1": false, "kernel.a.b.IFNAME.c=1": false,
		"net.ipv4.conf.IFNAME.log_martians": false, "net...IFNAME.x=1": false, "net.a/../b.c.IFNAME.d=1": false,
	} {
		if err := checkDriverOpts(map[string]string{networks.OptionSysctls: s}); (err == nil) != ok || err != nil && !errdefs.IsInvalidArgument(err) {
			t.Errorf("sysctls %q: %v", s, err)
		}
	}

	if err := checkDriverOpts(map[string]string{"of.another.driver": "x"}); err != nil {
		t.Error(err)
	}
}

func TestSetNetworks(t *testing.T) {
	spec := func(mode string) *container.Spec {
		return &container.Spec{HostConfig: &mobycontainer.HostConfig{NetworkMode: mobycontainer.NetworkMode(mode)}}
	}
	s := spec("b")
	nc := &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{"c": nil, "b": nil, "a": {}}}
	if err := SetNetworks(s, nc, nil); err != nil || !slices.Equal(s.NetworkOrder, []string{"b", "a", "c"}) {
		t.Errorf("%v, %v", s.NetworkOrder, err)
	}

	s, nc.EndpointsConfig["d"] = spec("b"), nil
	if err := SetNetworks(s, nc, []string{"b", "d", "nosuch", "c"}); err != nil || !slices.Equal(s.NetworkOrder, []string{"b", "d", "c", "a"}) {
		t.Errorf("as the client said: %v, %v", s.NetworkOrder, err)
	}

	s = spec("bridge")
	if err := SetNetworks(s, nc, nil); err != nil || !slices.Equal(s.NetworkOrder, []string{"a", "b", "c", "d"}) || len(s.Networks) != 4 {
		t.Errorf("a network that was not asked for: %v, %v", s.NetworkOrder, err)
	}

	s = spec("none")
	if err := SetNetworks(s, nc, nil); err == nil {
		t.Error("none together with others")
	}

	s = spec("bridge")
	alias := &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{"default": {Aliases: []string{"x"}}}}
	if err := SetNetworks(s, alias, nil); err == nil || !strings.Contains(err.Error(), "only supported for user-defined networks") {
		t.Errorf("aliases on the default bridge: %v", err)
	}
}
