package cli_test

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestStatusCheck(t *testing.T) {
	for status, want := range map[string]int{
		`{"Verdict":"v"}`: 0,
		`{"Verdict":"v","Findings":[{"Severity":"note"}]}`:    0,
		`{"Verdict":"v","Findings":[{"Severity":"warning"}]}`: 1,
		`{"Verdict":"v","Findings":[{"Severity":"error"}]}`:   1,
		// A witness gives no verdict.
		`{"State":"cluster","Leader":"a","Nodes":[{"Status":"Ready"}]}`: 0,
		`{"State":"cluster","Leader":"a","Nodes":[{"Status":"Down"}]}`:  1,
		`{"State":"cluster"}`: 1,
	} {
		d := clitest.Start(t)
		d.Handle("GET /cluster/status", clitest.JSON(200, status))
		for _, format := range []string{"--format=", "--format=json"} {
			plain := clitest.Run(t, d, "cluster", "status", format)
			checked := clitest.Run(t, d, "cluster", "status", format, "--check")
			if plain.Code != 0 || checked.Code != want || checked.Out != plain.Out || checked.Err != "" {
				t.Errorf("%s %s: %+v, and with --check %+v", status, format, plain, checked)
			}
		}
	}
}

func TestStatusPrintsCommandsThatWorkFromTheClient(t *testing.T) {
	const findings = `"Findings":[{"Cause":"Full.","On":"h2","Cure":"minictl container prune"},
		{"Cause":"Copy.","On":"h2","Cure":"minictl cluster leave"},
		{"Cause":"Apart: minictl restart web takes it there.","Hosts":["h2"]}]`
	for self, want := range map[string][]string{
		"1": {"\n    minictl --node h2 container prune\n", "h2# minictl cluster leave\n", "minictl --node h2 restart web"},
		"2": {"h2# minictl container prune\n", "minictl restart web"}, // a worker refuses --node
	} {
		d := clitest.Start(t)
		d.Handle("GET /cluster/status", clitest.JSON(200, `{"Verdict":"v","Self":"`+self+`",`+findings+`,
			"Nodes":[{"ID":"1","Name":"h1","NodeRole":"manager"},{"ID":"2","Name":"h2","NodeRole":"worker"}]}`))
		got := clitest.Run(t, d, "cluster", "status").Out
		for _, part := range want {
			if !strings.Contains(got, part) {
				t.Errorf("on node %s, %q is missing in\n%s", self, part, got)
			}
		}
	}
}

func TestStatusListsEffectsUnderTheirCause(t *testing.T) {
	long := strings.Repeat("long ", 25) + "cause."
	d := clitest.Start(t)
	d.Handle("GET /cluster/status", clitest.JSON(200, `{"Verdict":"v","Risks":[{"Host":"h1","Stops":["db"]}],"Findings":[
		{"Code":"witness-down","Subject":"w","Cause":"Down."},
		{"Headline":"Headline","Cause":"`+long+`","Advice":"Advice.","Cure":"cure"},
		{"Cause":"Effect.","ExplainedBy":"witness-down/w","Cure":"look"},
		{"Cause":"Orphan.","ExplainedBy":"host-down/absent"}]}`))

	want := "v\n\n- Down.\n  Start it, or check its network.\n  - Effect.\n      look\n- Headline.\n  " + long + "\n  Advice.\n    cure\n- Orphan.\n\n"
	if got := clitest.Run(t, d, "cluster", "status").Out; !strings.HasPrefix(got, want) || !strings.Contains(got, "\nIf h1 fails, db stops.\n") {
		t.Errorf("%s\nwant\n%s", got, want)
	}
}
