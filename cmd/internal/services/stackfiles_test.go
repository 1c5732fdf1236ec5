package services_test

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestFilesFollowTheRunningRelease(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		request := func(version, text string) api.StackDeploy {
			source := &api.ProjectSource{Inputs: []api.ProjectInput{{Kind: api.InputFile, Path: "compose.yaml", Data: []byte(text)}}}
			return api.StackDeploy{Spec: appRelease(version), Source: source}
		}
		wantFile := func(text string, changed ...string) {
			t.Helper()
			files, err := a.manager().stacks.StackFiles(t.Context(), "app")
			if err != nil || string(files.Source.Inputs[0].Data) != text || !slices.Equal(files.Changed, changed) {
				t.Fatalf("got %+v with the changed %v, want %q and %v: %v", files.Source, files.Changed, text, changed, err)
			}
		}
		wantNone := func(reason string) {
			t.Helper()
			if _, err := a.manager().stacks.StackFiles(t.Context(), "app"); err == nil || !strings.Contains(err.Error(), reason) {
				t.Fatalf("got %v, want %q", err, reason)
			}
		}

		wantNone("nothing found")
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		wantNone("the next minictl deploy")

		for _, text := range []string{"first", "a comment"} {
			if number := a.submit(request("1", text)); number != 1 {
				t.Fatalf("the same services have made release %d", number)
			}
			a.ends(1, api.ReleaseDeployed, "1")
			wantFile(text)
		}
		partial := request("1", "an edit of a service that is left out")
		partial.Source.Unapplied = []string{"app_web"}
		a.ends(a.submit(partial), api.ReleaseDeployed, "1")
		wantFile("a comment")

		again := request("1", "a comment")
		again.DryRun = true
		if plan, err := a.manager().stacks.StackDeploy(t.Context(), "app", again); err != nil || plan.Rollout == nil {
			t.Errorf("the same files leave something to do: %v", err)
		}
		release := object.LocalRelease(t.Context(), a.manager().cluster.LocalStore.Store(), "app")
		if _, err := object.Unpack[api.ProjectSource](release.Files.Sealed); err == nil {
			t.Error("the files can be read without the key")
		}

		a.ends(a.submit(request("2-crashing", "broken")), api.ReleaseRolledBack, "1")
		wantFile("a comment", "app_migrate") // a rollback stops a one-shot service, and a deploy would start it
		third := a.submit(request("3", "a draft"))
		if joined := a.submit(request("3", "third")); joined != third {
			t.Fatalf("a comment has replaced release %d with %d", third, joined)
		}
		a.ends(third, api.ReleaseDeployed, "3")
		wantFile("third")
		a.ends(a.submit(api.StackDeploy{}), api.ReleaseDeployed, "1")
		wantFile("a comment", "app_migrate")

		noise := make([]byte, store.MaxTxn)
		rand.Read(noise)
		a.ends(a.submit(request("4", string(noise))), api.ReleaseDeployed, "4")
		wantNone("larger than")

		a.ends(a.submit(request("4", "fourth")), api.ReleaseDeployed, "4")
		a.succeeds(a.operate(api.StackOperation{Stack: "app", Verb: api.VerbStop, Services: []string{"app_web"}}))
		wantFile("fourth", "app_web")
		a.ends(a.submit(request("4", "fourth")), api.ReleaseDeployed, "4")
		wantFile("fourth")
		a.updateService("app_web", api.ServiceOptions{}, func(spec *swarm.ServiceSpec) { spec.Labels["by"] = "hand" })
		wantFile("fourth", "app_web")
	})
}
