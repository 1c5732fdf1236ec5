package ctrd

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/containerd/containerd/v2/contrib/apparmor"
	support "github.com/containerd/containerd/v2/pkg/apparmor"
)

// LoadAppArmor loads the containers' default profile under name and returns the name. It returns the name on failure too,
// so that containers fail to start rather than run unconfined. It returns "" if the host lacks AppArmor or
// apparmor_parser.
func LoadAppArmor(name string) (string, error) {
	if !support.HostSupports() {
		return "", nil
	}
	if err := replaceAppArmorProfile(name); err != nil {
		return name, fmt.Errorf("load AppArmor profile %s: %w", name, err)
	}
	return name, nil
}

// replaceAppArmorProfile loads the profile in place of any that an earlier version of minictl has loaded. Running
// containers get the new rules at once.
func replaceAppArmorProfile(name string) error {
	profile, err := appArmorProfile(name)
	if err != nil {
		return err
	}

	parser := exec.Command("apparmor_parser", "--replace", "--skip-cache")
	parser.Stdin = strings.NewReader(profile)
	if out, err := parser.CombinedOutput(); err != nil {
		return fmt.Errorf("apparmor_parser: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// appArmorProfile returns containerd's copy of docker's profile, with the rules that the copy lacks.
func appArmorProfile(name string) (string, error) {
	base, err := apparmor.DumpDefaultProfile(name)
	if err != nil {
		return "", err
	}
	unclosed, ok := strings.CutSuffix(strings.TrimSpace(base), "}")
	if !ok {
		return "", errors.New("containerd's profile does not end with a brace")
	}

	// With no-new-privileges, and for an exec on newer kernels, the profile is stacked on the OCI runtime's own
	// profile, which gives the process a label of the form "A//&B". Without rules for that label, such a process could
	// not even signal its children. The kernel sorts the names in a stack, so either may come first.
	var rules []string
	for _, runtime := range []string{"unconfined", runc, crun} {
		for _, stack := range []string{name + "//&" + runtime, runtime + "//&" + name} {
			rules = append(rules,
				fmt.Sprintf("signal (send,receive) peer=%q", stack),
				fmt.Sprintf("ptrace (trace,tracedby,read,readby) peer=%q", stack))
		}
	}
	return unclosed + "  " + strings.Join(rules, ",\n  ") + ",\n}\n", nil
}
