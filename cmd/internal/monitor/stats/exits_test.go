package stats

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/exitlog"
)

func TestWorkersExitsAreMadeFitToShow(t *testing.T) {
	now := time.Now()
	exit := api.ReplicaExit{Service: "web; ls", Host: "manager", First: now, Time: now, Code: 3, Reason: "a\nb", Log: []string{"\x1b[2Jsecret"}}
	sent := slices.Repeat([]api.ReplicaExit{exit}, 2*exitlog.MaxRecords)
	sent[0].Time = time.Date(9999, 12, 31, 23, 0, 0, 0, time.UTC)

	got := attributeExits(sent, "worker", api.ExitsRequest{Logs: true})
	if len(got) != exitlog.MaxRecords-1 || strings.Join(got[0].Log, "") != "secret" {
		t.Errorf("got %d exits, the first %+v", len(got), got[0])
	}
	if text := exitEvents(got)[0].Text; text != "web__ls on worker exited with code 3: a b" {
		t.Errorf("the mark is %q", text)
	}
	if got := attributeExits(sent, "worker", api.ExitsRequest{}); got[0].Log != nil {
		t.Errorf("got lines that were not asked for: %q", got[0].Log)
	}
}
