package labelcheck

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestMistakes(t *testing.T) {
	for _, c := range []struct {
		place       Place
		label, want string
	}{
		{Node, "io.minictl.egde=false", "did you mean io.minictl.edge?"},
		{Node, "io.minctl.edge=false", "did you mean io.minictl.edge?"},
		{Service, "io.minictl.shedule=@yearly", "did you mean io.minictl.schedule?"},
		{Service, "IO.minictl.colour=red", "unknown label IO.minictl.colour: remove it"},
		{Container, "io.minictl.schedule=@yearly", "belongs on a service"},
		{Service, "io.minictl.shared-data=true", "belongs on the containers"},
		{Network, "io.minictl.port_security=false", "belongs among a network's options"},
		{Service, "io.minictl.volumes=everywhere", "use anywhere"},

		{Node, "io.minictl.edge=false", ""},
		{Secret, "io.minictl.empty=true", ""},
		{Container, "io.minictl.release=3", ""},
		{Container, "io.minio.edge=1", ""},
	} {
		key, value, _ := strings.Cut(c.label, "=")
		err := In(c.place, map[string]string{key: value}).Err()
		if (err != nil) != (c.want != "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s on a %s: got %v, want %q", c.label, c.place, err, c.want)
		}
	}
}

func TestOneAnchorForBothLabels(t *testing.T) {
	both := map[string]string{"io.minictl.volumes": "anywhere", "io.minictl.shared-data": "true"}
	if err := InServiceLabels(both, both).Err(); err != nil {
		t.Error(err)
	}
	both["io.minictl.shedule"] = "@daily"
	if InServiceLabels(both, both).Err() == nil {
		t.Error("a misspelt label passes")
	}
}

// A label that the list lacks would be refused.
func TestAllLabelsAreListed(t *testing.T) {
	const root = "../../../../"
	check := func(path string, label *regexp.Regexp) error {
		text, err := os.ReadFile(path)
		for _, match := range label.FindAllSubmatch(text, -1) {
			if key := string(match[1]); rules[key].places == nil && !isSetByMinictl(key) {
				t.Errorf("known.go lacks %s of %s", key, path)
			}
		}
		return err
	}

	if err := check(root+"docs/reference/labels.md", regexp.MustCompile("`(io\\.minictl\\.[\\w.-]*\\w)`")); err != nil {
		t.Fatal(err)
	}
	inSource := regexp.MustCompile(`"(io\.minictl\.[\w.-]+)"`)
	for _, dir := range []string{"cmd", "runtime", "netdriver"} {
		err := filepath.WalkDir(root+dir, func(path string, _ fs.DirEntry, err error) error {
			isOfToday := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") && filepath.Base(filepath.Dir(path)) != "migrate"
			if err != nil || !isOfToday {
				return err
			}
			return check(path, inSource)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
