package container

import (
	"fmt"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
)

// TestLogOutside says to the journal and to syslog what docker's drivers say.
func TestLogOutside(t *testing.T) {
	for _, c := range []struct {
		driver, options, forward, attrs string
		none                            bool
	}{
		{"journald", "", "map[CONTAINER_ID:0123456789ab CONTAINER_ID_FULL:0123456789abcdef CONTAINER_NAME:web CONTAINER_TAG:0123456789ab IMAGE_NAME:nginx SYSLOG_IDENTIFIER:0123456789ab driver:journald]", "map[]", false},
		{"journald", "tag={{.Name}} labels=com.x-y env=A cache-disabled=true",
			"map[A:1 COM_X_Y:z CONTAINER_ID:0123456789ab CONTAINER_ID_FULL:0123456789abcdef CONTAINER_NAME:web CONTAINER_TAG:web IMAGE_NAME:nginx SYSLOG_IDENTIFIER:web driver:journald]",
			"map[A:1 com.x-y:z tag:web]", true},
		{"syslog", "syslog-address=udp://h:1", "map[driver:syslog syslog-address:udp://h:1 tag:0123456789ab]", "map[]", false},
	} {
		config := map[string]string{}
		for _, o := range strings.Fields(c.options) {
			k, v, _ := strings.Cut(o, "=")
			config[k] = v
		}
		l, err := NewLog(&Spec{
			ID: "0123456789abcdef", Name: "web", Image: "nginx", Config: &container.Config{Labels: map[string]string{"com.x-y": "z"}, Env: []string{"A=1"}},
			HostConfig: &container.HostConfig{LogConfig: container.LogConfig{Type: c.driver, Config: config}},
		})
		if err != nil || fmt.Sprint(l.Forward) != c.forward || fmt.Sprint(l.Attrs) != c.attrs || l.None != c.none || l.MaxSize != localMaxSize || l.MaxFiles != localMaxFiles || !l.Compress {
			t.Errorf("%s %s: %+v, %v", c.driver, c.options, l, err)
		}
	}

	for driver, options := range map[string][]string{
		"syslog": {"syslog-address=x", "syslog-address=http://h", "syslog-address=udp://", "syslog-facility=loud", "syslog-format=x"}, "journald": {"cache-max-file=0", "cache-disabled=x", "tag={{.Nope}}"},
	} {
		for _, o := range options {
			k, v, _ := strings.Cut(o, "=")
			if err := CheckLog(container.LogConfig{Type: driver, Config: map[string]string{k: v}}); !errdefs.IsInvalidArgument(err) {
				t.Errorf("%s %s: %v", driver, o, err)
			}
		}
	}
}
