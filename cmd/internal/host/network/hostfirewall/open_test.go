package hostfirewall

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAddToSettings(t *testing.T) {
	file := filepath.Join(t.TempDir(), "daemon.json")
	if err := os.WriteFile(file, []byte(`{"debug": true}`), 0o640); err != nil {
		t.Fatal(err)
	}

	if err := AddToSettings(file, []string{"80/tcp"}, []string{"53/udp"}); err == nil || !strings.Contains(err.Error(), "command line") {
		t.Errorf("with a flag: %v", err)
	}
	for _, current := range [][]string{nil, {"53/udp"}} {
		if err := AddToSettings(file, current, []string{"53/udp"}); err != nil {
			t.Fatal(err)
		}
	}

	text, _ := os.ReadFile(file)
	info, _ := os.Stat(file)
	if got := strings.Join(strings.Fields(string(text)), ""); got != `{"debug":true,"open-firewall":["53/udp"]}` || info.Mode() != 0o640 {
		t.Errorf("%s, %v", got, info.Mode())
	}
}
