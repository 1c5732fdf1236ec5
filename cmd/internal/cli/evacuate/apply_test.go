package evacuate

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestRepositoryOnTheHostIsMentioned(t *testing.T) {
	for _, c := range []struct {
		repository, host string
		want             bool
	}{
		{"/mnt/backups", "host1", true},
		{"local:/mnt/backups", "host1", true},
		{"/mnt/backups", "host2", false},
		{"s3:https://s3.example.com/shop", "host1", false},
	} {
		got := describeRepositoryOn("host1", api.BackupStatus{Repository: c.repository, Host: c.host})
		if (got != "") != c.want {
			t.Errorf("%s from %s: got %q", c.repository, c.host, got)
		}
	}
}
