package problem

import (
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestExplain(t *testing.T) {
	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	present := []api.Finding{
		HostDown.New("h2", api.Finding{Since: noon.Add(-time.Hour)}),
		HostDown.New("h3", api.Finding{Since: noon}),
		ServiceLost.New("db", api.Finding{Service: "db", Stack: "blog", Since: noon, DownHosts: []string{"h3"}}),
		ReplicaMissing.New("agent", api.Finding{Service: "agent", Severity: api.SeverityWarning}),
		CrashLoop.New("api", api.Finding{Service: "api"}),
	}

	for name, tt := range map[string]struct {
		finding api.Finding
		want    string
	}{
		"the root of a chain":    {CrashLoop.New("web", api.Finding{Stack: "blog", Since: noon}), "host-down/h3"},
		"older than the cause":   {CrashLoop.New("web", api.Finding{Stack: "blog", Since: noon.Add(-time.Hour)}), ""},
		"another stack":          {CrashLoop.New("web", api.Finding{Stack: "shop", Since: noon}), ""},
		"long after the cause":   {CrashLoop.New("web", api.Finding{Stack: "blog", Since: noon.Add(time.Hour)}), ""},
		"a cause of unknown age": {ContainerUnhealthy.New("c", api.Finding{Service: "api", Since: noon}), ""},
		"late, but certain":      {CopyLate.New("v", api.Finding{DownHosts: []string{"h3"}, Since: noon.Add(time.Hour)}), "host-down/h3"},
		"the last host to die":   {NoLeader.New("", api.Finding{DownHosts: []string{"h2", "h3"}}), "host-down/h3"},
		"only workers are dead":  {NoLeader.New("", api.Finding{}), ""},
		"its service":            {ContainerUnhealthy.New("c", api.Finding{Service: "api"}), "crash-loop/api"},
		"no service":             {ContainerUnhealthy.New("c", api.Finding{}), ""},
		"a milder cause":         {ContainerUnhealthy.New("c", api.Finding{Service: "agent"}), ""},
		"another release's":      {api.Finding{Code: "unknown"}, ""},
	} {
		findings := append([]api.Finding{tt.finding}, present...)
		Explain(findings)
		if got := findings[0].ExplainedBy; got != tt.want {
			t.Errorf("%s: explained by %q, want %q", name, got, tt.want)
		}
	}
}

func TestSubjectStaysText(t *testing.T) {
	f := CopyLate.New("a\n{b}; 'c'", api.Finding{})
	if f.Headline != "Volume a {b}; 'c' is not copied on schedule" || f.Cure != `minictl volume copy $'a\012{b}; \047c\047'` {
		t.Errorf("%q, %q", f.Headline, f.Cure)
	}
}
