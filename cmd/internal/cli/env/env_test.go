package env_test

import (
	"os"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestWhatIsStoredWhere(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("compose.yaml", []byte("name: shop\nservices: {web: {image: '${IMAGE:?}'}}"), 0o644); err != nil {
		t.Fatal(err)
	}

	for _, tc := range []struct{ args, in, stack, want string }{
		{"set A=1=2 B=", "", "shop", `{"Set":{"A":"1=2","B":""}}`},
		{"set -p pr-1 A", "two\nlines\r\n", "pr-1", `{"Set":{"A":"two\nlines"}}`},
		{"import -", "\xff\xfeA\x00=\x001\x00\r\x00\n\x00", "shop", `{"Set":{"A":"1"}}`},
		{"import -", "\ufeffCOMPOSE_PROJECT_NAME=staging\r\nexport A='$1' # no\r\n", "staging", `{"Set":{"A":"$1"}}`},
		{"rm A", "", "shop", `{"Remove":["A"]}`},

		{"set A", "\n", "", "no value was given"},
		{"set A B", "1", "", "only one value"},
		{"set A=\xff", "", "", "not UTF-8"},
		{"import -", "", "", "no variables"},
		{"rm", "", "", "either name"},
		{"rm --all --project-name=", "", "", "-p is empty"},
	} {
		d := clitest.Start(t)
		d.Handle("POST /cluster/stacks/{name}/variables", clitest.JSON(200, `{"Added": ["A"]}`))
		r := clitest.RunInput(t, d, tc.in, strings.Split("env "+tc.args, " ")...)
		if tc.stack == "" {
			if r.Code == 0 || !strings.Contains(r.Err, tc.want) || len(d.Requests()) > 0 {
				t.Errorf("%s: %+v after %q", tc.args, r, d.Requests())
			}
			continue
		}
		if r.Code != 0 || !strings.Contains(r.Out, "next deploy applies") {
			t.Fatalf("%s: %+v", tc.args, r)
		}
		if got := d.Find(t, "POST", "/cluster/stacks/"+tc.stack+"/variables").Body; got != tc.want {
			t.Errorf("%s sends %s", tc.args, got)
		}
	}
}
