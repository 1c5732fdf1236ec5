package container

import "testing"

func TestIsSystemPath(t *testing.T) {
	for source, want := range map[string]bool{
		"/": true, "/dev/dri": true, "/var/run/docker.sock": true, "/srv/app.sock": true, "/var/log/": true, "/usr/bin/docker": true, "/tmp": true,
		"/etc/localtime": true, "/srv/db": false, "/var/lib/mysql": false, "/etc/letsencrypt": false, "/run/media/disk": false,
		"/development": false, "/tmp/db": false, "volume": false,
	} {
		if got := IsSystemPath(source); got != want {
			t.Errorf("%s: %t", source, got)
		}
	}
}

func TestMayHoldData(t *testing.T) {
	for source, want := range map[string]bool{
		"/srv/db": true, "/var/log/shop": true, "/var/cache/shop": true, "/run/disk": true,
		"/var/log/": false, "/run": false, "/run/dbus": false, "/run/docker.sock": false, "/dev/dri": false, "/usr/bin/docker": false,
	} {
		if got := MayHoldData(source); got != want {
			t.Errorf("%s: %t", source, got)
		}
	}
}
