package container

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/container"
)

// The daemon's defaults apply only to unset fields.
func TestDefaults(t *testing.T) {
	d := Defaults{
		Ulimits: []*container.Ulimit{{Name: "nofile", Soft: 1, Hard: 2}, {Name: "nproc", Soft: 3, Hard: 4}}, ShmSize: 5, IPC: "shareable", Cgroupns: "private",
		CgroupParent: "/p", Init: true, NoNewPrivileges: true, Seccomp: Unconfined, StopTimeout: new(6),
		HostGateway: []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")},
	}
	own := container.HostConfig{
		ShmSize: 9, IpcMode: "private", CgroupnsMode: "host", Init: new(false), SecurityOpt: []string{"no-new-privileges=false", "seccomp=builtin"},
		Resources: container.Resources{CgroupParent: "/own", Ulimits: []*container.Ulimit{{Name: "nofile", Soft: 8, Hard: 9}}},
	}

	for name, c := range map[string]struct {
		config container.Config
		host   container.HostConfig
		want   string
	}{
		"silent": {host: container.HostConfig{ExtraHosts: []string{"a:10.0.0.9", "host:host-gateway"}}, want: "[nofile=1:2 nproc=3:4] 5 shareable private /p true " +
			"[no-new-privileges seccomp=unconfined] 6 [a:10.0.0.9 host:10.0.0.1 host:fd00::1]"},
		"its own":    {container.Config{StopTimeout: new(0)}, own, "[nofile=8:9 nproc=3:4] 9 private host /own false [no-new-privileges=false seccomp=builtin] 0 []"},
		"privileged": {host: container.HostConfig{Privileged: true}, want: "[nofile=1:2 nproc=3:4] 5 shareable private /p true [no-new-privileges] 6 []"},
	} {
		d.Fill(&c.config, &c.host)
		h := c.host

		got := fmt.Sprintf("%v %d %s %s %s %t %v %d %v", h.Ulimits, h.ShmSize, h.IpcMode, h.CgroupnsMode, h.CgroupParent, d.UsesInit(&h), h.SecurityOpt, *c.config.StopTimeout, h.ExtraHosts)
		if got != c.want {
			t.Errorf("%s:\n%s, want\n%s", name, got, c.want)
		}
	}
}
