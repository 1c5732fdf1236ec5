package writers

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestWhoMayRunBesideItsPredecessor(t *testing.T) {
	root := t.TempDir()
	if err := os.Mkdir(root+"/data", 0o755); err != nil {
		t.Fatal(err)
	}

	for predecessor, want := range map[party]string{
		{command: "gunicorn app"}:                                           "<nil>",
		{command: "gunicorn app", open: "/data/access.log /tmp/cache"}:      "<nil>",
		{command: "gunicorn app", open: "/data/export.zip"}:                 "<nil>",
		{command: "gunicorn app", open: "/data/rows", locked: "/data/rows"}: "holds a lock",
		{command: "gunicorn app", young: true}:                              "only just started",
		{command: "redis-server"}:                                           "runs Redis",
		{command: "supervisord", process: "postgres"}:                       "runs PostgreSQL",
	} {
		err := CheckOverlap(predecessor.container(root, "new"), predecessor.container(root, "old"))
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: %v, want %s", predecessor, err, want)
		}
	}
}
