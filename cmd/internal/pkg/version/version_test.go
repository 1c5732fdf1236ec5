package version

import (
	"cmp"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/semver"

	"github.com/minictl/minictl/testing/need"
)

func TestFromModule(t *testing.T) {
	for module, want := range map[string]string{
		"v0.2.1-0.20261225064500-90882fa1b2c3":     Number + "+20261225064500.90882fa1b2c3",
		"v0.0.0-20261225064500-90882fa1b2c3+dirty": Number + "+20261225064500.90882fa1b2c3.dirty",
		"v" + Number: Number,
		"(devel)":    Number,
		"":           Number,
	} {
		if got := fromModule(module); got != want {
			t.Errorf("%q: %q, want %q", module, got, want)
		}
	}
}

// ascending returns the versions of earlier builds, of this source and of a later release, oldest first.
func ascending() []string {
	committed := time.Date(2026, 12, 31, 23, 59, 59, 0, time.UTC)
	return []string{
		"0.1.0",
		"0.1.1-0+unknown",
		"0.1.1-0.20261226230125-2bbf4e88ec53",
		"0.1.1-0.20261229180651-08d797e9642e+dirty",
		Number,
		format(committed, "ffffffffffff", true),
		format(committed.Add(time.Second), "999999999999", false),
		format(committed.Add(time.Hour), "00000000000a", false),
		"99.0.0+20260101000000.aaaaaaaaaaaa",
	}
}

func TestCompare(t *testing.T) {
	for i, a := range ascending() {
		for j, b := range ascending() {
			want := cmp.Compare(i, j)
			if got := Compare(a, b); got != want {
				t.Errorf("Compare(%s, %s) = %d, want %d", a, b, got, want)
			}

			// The clients of 0.1 know only the rules of semantic versions.
			if got := semver.Compare("v"+a, "v"+b); strings.HasPrefix(a, "0.1.") && got != want {
				t.Errorf("a client of 0.1 compares %s with %s as %d, want %d", a, b, got, want)
			}
		}
	}
}

func TestPackageManagersAgreeOnTheOrder(t *testing.T) {
	var versions []string
	for _, v := range ascending() {
		versions = append(versions, strings.ReplaceAll(strings.Replace(v, "-", "~", 1), "-", ".")) // as package.sh does
	}

	for program, script := range map[string]string{
		"dpkg": `dpkg --compare-versions %s lt %s`,
		"rpm":  `test "$(rpm --eval '%%{lua:print(rpm.vercmp("%s", "%s"))}')" = -1`,
	} {
		t.Run(program, func(t *testing.T) {
			need.Program(t, program)
			for i, newer := range versions[1:] {
				if out, err := exec.Command("sh", "-c", fmt.Sprintf(script, versions[i], newer)).CombinedOutput(); err != nil {
					t.Errorf("%s does not precede %s: %v\n%s", versions[i], newer, err, out)
				}
			}
		})
	}
}

// Hosts report their own versions, so Compare must bear any text.
func FuzzCompare(f *testing.F) {
	f.Add("0.2.0+20261225064500.90882fa1b2c3", "0.2.0+.")
	f.Fuzz(func(t *testing.T, a, b string) {
		if Compare(a, b) != -Compare(b, a) {
			t.Errorf("the order of %q and %q depends on which comes first", a, b)
		}
	})
}
