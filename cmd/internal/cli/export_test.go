package cli_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestExportOfAVolumeThatHasMoved(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("GET /volumes/pg/export", func(w http.ResponseWriter, r *http.Request) {
		if !input.IsTrue(r.URL.Query().Get("force")) {
			clitest.Fail(409, "volume pg here is an old copy, and the one in use is on host3")(w, r)
			return
		}
		w.Header().Add(api.WarningHeader, "a doubt")
		_, _ = w.Write([]byte("tar"))
	})

	if r := clitest.Run(t, d, "volume", "export", "pg"); r.Code != 1 || r.Out != "" || !strings.Contains(r.Err, "in use is on host3") {
		t.Errorf("%+v", r)
	}
	if r := clitest.Run(t, d, "volume", "export", "--force", "pg"); r.Code != 0 || r.Out != "tar" || !strings.Contains(r.Err, "a doubt") {
		t.Errorf("with --force: %+v", r)
	}
}
