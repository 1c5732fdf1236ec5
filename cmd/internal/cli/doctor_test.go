package cli_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// TestDoctorFix: the cures of this host are run, each after a question, if they can be taken back; the report is packed.
func TestDoctorFix(t *testing.T) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	finding := func(name, on, undo string) string {
		return fmt.Sprintf(`{"Severity":"error","Cause":"%s is missing.","Cure":"touch %s","Undo":%q,"On":%q}`, name, file(name), undo, on)
	}
	d := clitest.Start(t)
	d.Handle("POST /cluster/doctor", clitest.JSON(200, `{"Self":"host1","Steps":[],"Findings":[`+strings.Join([]string{
		finding("agreed", "host1", "rm it"), finding("refused", "host1", "rm it"), finding("elsewhere", "host2", "rm it"), finding("forever", "host1", ""),
	}, ",")+`]}`))
	d.Handle("GET /cluster/status", clitest.JSON(200, `{"Nodes":[]}`))
	d.Handle("GET /info", clitest.JSON(200, `{"HttpProxy":"http://me:secret@proxy"}`))

	r := clitest.RunInput(t, d, "y\nn\n", "doctor", "--fix", "--report", file("found.tgz"))
	if r.Code != 2 || strings.Count(r.Out, "To undo it:\n\n    rm it\n") != 2 {
		t.Errorf("%+v", r)
	}
	for name, want := range map[string]bool{"agreed": true, "refused": false, "elsewhere": false, "forever": false} {
		if _, err := os.Stat(file(name)); (err == nil) != want {
			t.Errorf("%s: %v, want it done: %t", name, err, want)
		}
	}
	packed, err := exec.Command("tar", "-xzOf", file("found.tgz"), "doctor.json", "status.json", "info.json").CombinedOutput()
	if err != nil || !strings.Contains(string(packed), "agreed is missing.") || strings.Contains(string(packed), "secret") {
		t.Errorf("%v: %s", err, packed)
	}
}

// TestDoctorArguments: what is asked of the daemon, and what is refused before.
func TestDoctorArguments(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("POST /cluster/doctor", clitest.JSON(200, `{"Self":"host1","Steps":[],"Findings":[]}`))
	if r := clitest.Run(t, d, "doctor", "bbox2", "bbox1:5432"); r.Code != 0 || r.Out != "Nothing is wrong.\n" {
		t.Errorf("%+v", r)
	}

	if b := d.Find(t, "POST", "/cluster/doctor").Body; b != `{"From":"bbox2","To":"bbox1:5432"}` {
		t.Errorf("body %s", b)
	}
	if r := clitest.Run(t, d, "doctor", "web:8080"); r.Code != 0 || r.Out != "Nothing is wrong.\n" {
		t.Errorf("%+v", r)
	}
	if b := d.Log()[len(d.Log())-1].Body; b != `{"To":"web:8080"}` {
		t.Errorf("body %s", b)
	}

	if r := clitest.Run(t, d, "doctor", "--host", "192.168.66.12"); r.Code != 0 || !strings.Contains(r.Out, "Nothing blocks the path from here to 192.168.66.12") {
		t.Errorf("%+v", r)
	}

	if b := d.Log()[len(d.Log())-1].Body; b != `{"Host":"192.168.66.12"}` {
		t.Errorf("body %s", b)
	}
}
