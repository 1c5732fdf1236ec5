package sysinfo

import (
	"slices"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/oci"
)

func TestEachFaultIsOneWarning(t *testing.T) {
	warnings := []api.HostWarning{{Text: "rules drop", Cure: "ufw allow 80"}, {Text: "a mount hangs"}}
	got := warningTexts(warnings, []api.Finding{
		{Cause: "The same.", Cure: "ufw allow 80"}, {Cause: "Another.", Cure: "ufw allow 8"}, {Cause: "No cure."},
		{Cause: "By the way.", Severity: api.SeverityNote},
	})
	if want := []string{"rules drop", "a mount hangs", "WARNING: Another. Type: ufw allow 8", "WARNING: No cure."}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

// TestSecurityOptions has a host's guards listed as docker lists them.
func TestSecurityOptions(t *testing.T) {
	if got := securityOptions(oci.Host{}); !slices.Equal(got, []string{"name=seccomp,profile=builtin"}) {
		t.Errorf("cgroup v1, no AppArmor: %q", got)
	}
	if got := securityOptions(oci.Host{AppArmor: "minictl-default", CgroupV2: true}); !slices.Equal(got, []string{"name=apparmor", "name=seccomp,profile=builtin", "name=cgroupns"}) {
		t.Errorf("cgroup v2, AppArmor: %q", got)
	}
}
