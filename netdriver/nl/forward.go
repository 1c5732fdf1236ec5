package nl

import (
	"path/filepath"

	"github.com/containerd/errdefs"
)

// The sysctl keys that enable IP forwarding.
const (
	Forwarding  = "net/ipv4/ip_forward"
	Forwarding6 = "net/ipv6/conf/all/forwarding"
)

// ForwardIPv6 enables IPv6 forwarding. A forwarding host ignores router advertisements where accept_ra is 1
// (ip-sysctl.rst), and could lose its default route. Those interfaces are therefore switched to 2 first.
func ForwardIPv6() error {
	if on, err := Sysctl(Forwarding6); err != nil || on == "1" {
		return err
	}

	confs, err := filepath.Glob("/proc/sys/net/ipv6/conf/*/accept_ra")
	if err != nil {
		return err
	}

	for _, path := range confs {
		key, err := filepath.Rel("/proc/sys", path)
		if err != nil {
			return err
		}
		if v, err := Sysctl(key); err == nil && v == "1" {
			if err := SetSysctl(key, "2"); err != nil && !errdefs.IsNotFound(err) { // the interface may be gone
				return err
			}
		}
	}
	return SetSysctl(Forwarding6, "1")
}
