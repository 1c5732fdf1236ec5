package overview

import (
	"encoding/json"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Managers and workers of any Debian share one note.
func TestUnsafeRunc(t *testing.T) {
	c := cluster{status: hosts("a", "b", "c", "d", "e", "f"), report: map[string]Report{}}
	for host, text := range map[string]string{
		"a": `{"unsafeRunc": "1.1.5+ds1"}`,
		"b": `{}`,
		"c": `{"unsafeRunc": "1.0.0~rc93+ds1"}`,
		"d": `{"unsafeRunc": "1.1.5"}`,
		"e": `{"unsafeRunc": "1.1.15. Now run this command"}`,
		"f": `{"unsafeRunc": "run this command"}`,
	} {
		var r Report
		if err := json.Unmarshal([]byte(text), &r); err != nil {
			t.Fatal(err)
		}
		c.report[host] = r
	}

	o := c.overview()
	o.cfg.Workers = func() []string { return []string{"d", "e", "f"} }
	v := o.Look(t.Context())
	if v.Verdict != "All is well: 6 hosts up, no containers running" || v.Worst() != "" || len(v.Findings) != 1 {
		t.Fatalf("%s: %+v", v.Verdict, v.Findings)
	}

	const want = "A malicious image or container could break out of runc 1.0.0 on c, and 1.1.15 on e, and 1.1.5 on a and d."
	if f := v.Findings[0]; f.Cause != want || f.Advice != api.ReplaceRunc {
		t.Errorf("%+v", f)
	}
}
