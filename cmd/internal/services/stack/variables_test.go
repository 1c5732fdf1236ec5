package stack

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/variables"
)

func TestReleaseNeedsThePresentVariables(t *testing.T) {
	s := newEmptyStacks()
	refusal := func(req api.StackDeploy) string {
		t.Helper()
		refusals, err := s.variablesRefusals(t.Context(), "shop", req)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(refusals, "")
	}
	withoutVersion := api.StackDeploy{Spec: releaseOf(want("web"))}
	fromNone := api.StackDeploy{Spec: withoutVersion.Spec, VariablesVersion: new(uint64(0))}
	if got := refusal(withoutVersion) + refusal(fromNone); got != "" {
		t.Errorf("without variables: %s", got)
	}

	record, _ := variables.Seal(plainSealer{}, "shop", []api.Variable{{Name: "A"}})
	put, _ := object.Put(object.KeyVariables+"shop", record)
	if _, err := s.store().Txn(t.Context(), store.Txn{Then: []store.Op{put}}); err != nil {
		t.Fatal(err)
	}
	wantParts(t, refusal(withoutVersion), "lacks their VariablesVersion")
	wantParts(t, refusal(fromNone), "have changed")

	stored, _ := s.StackVariables(t.Context(), "shop", false)
	const rollback = 0
	if got := refusal(api.StackDeploy{Spec: fromNone.Spec, VariablesVersion: &stored.Version}) + refusal(api.StackDeploy{To: rollback}); got != "" {
		t.Errorf("with the present variables, or in a rollback: %s", got)
	}
}
