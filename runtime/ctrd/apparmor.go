package ctrd

import (
	"fmt"

	"github.com/containerd/containerd/v2/contrib/apparmor"
	support "github.com/containerd/containerd/v2/pkg/apparmor"
)

// LoadAppArmor loads containerd's default profile under name and returns the name. It returns the name on failure too,
// so that containers fail to start rather than run unconfined. It returns "" if the host lacks AppArmor or
// apparmor_parser.
func LoadAppArmor(name string) (string, error) {
	if !support.HostSupports() {
		return "", nil
	}
	if err := apparmor.LoadDefaultProfile(name); err != nil {
		return name, fmt.Errorf("load AppArmor profile %s: %w", name, err)
	}
	return name, nil
}
