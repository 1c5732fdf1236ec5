package sysinfo

import (
	"slices"
	"testing"

	"github.com/minictl/minictl/runtime/oci"
)

// TestSecurityOptions has a host's guards listed as docker lists them.
func TestSecurityOptions(t *testing.T) {
	if got := securityOptions(oci.Host{}); !slices.Equal(got, []string{"name=seccomp,profile=builtin"}) {
		t.Errorf("cgroup v1, no AppArmor: %q", got)
	}
	if got := securityOptions(oci.Host{AppArmor: "minictl-default", CgroupV2: true}); !slices.Equal(got, []string{"name=apparmor", "name=seccomp,profile=builtin", "name=cgroupns"}) {
		t.Errorf("cgroup v2, AppArmor: %q", got)
	}
}
