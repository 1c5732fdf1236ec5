package nl

import (
	"path/filepath"

	"github.com/containerd/errdefs"
)

// Forwarding and Forwarding6 are the host's settings that let packets through from one interface to another.
const (
	Forwarding  = "net/ipv4/ip_forward"
	Forwarding6 = "net/ipv6/conf/all/forwarding"
)

// ForwardIPv6 makes the host a router. A router takes no default route from others' advertisements (accept_ra 1,
// ip-sysctl.rst), which would cut off a host that has its own from there: it goes on taking them (2).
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
			if err := SetSysctl(key, "2"); err != nil && !errdefs.IsNotFound(err) { // an interface may go at any time
				return err
			}
		}
	}
	return SetSysctl(Forwarding6, "1")
}
