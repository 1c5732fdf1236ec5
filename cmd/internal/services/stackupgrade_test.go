package services_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/migrate"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// These tests give a running cluster the records of a change that 0.4.0 had begun. testdata/0.4.0 has those that its simulation has stored
// for appRelease: a key and a value on each line, with variables for the version and the services' IDs.

func TestDeployOf040GoesOn(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		version, records string
		hasServerBegun   bool
		want             api.ReleaseState
		runs             string
	}{
		"a good release":               {"2", "deploying", false, api.ReleaseDeployed, "2"},
		"a bad release":                {"2-crashing", "deploying", false, api.ReleaseRolledBack, "1"},
		"the service has gone back":    {"2-crashing", "deploying", true, api.ReleaseRolledBack, "1"},
		"the stack is on its way back": {"2-crashing", "rolling-back", true, api.ReleaseRolledBack, "1"},
	} {
		t.Run(name, func(t *testing.T) {
			simulateApplication(t, func(t *testing.T, a *application) {
				a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
				stored := a.readRecords(tc.records, tc.version)

				a.giveImage("app_migrate", "migrate:"+tc.version)
				if tc.hasServerBegun {
					a.pass(5 * time.Second)
					a.giveImage("app_web", "web:"+tc.version)
					a.until("the server's own rollback", func() bool { return verdict.IsRolledBack(a.service("app_web").UpdateStatus) })
					stored = strings.Replace(stored, `"Status":"waits for app_migrate"`, `"Begun":true`, 1)
				}
				if tc.records == "rolling-back" {
					a.updateService("app_migrate", api.ServiceOptions{}, func(spec *swarm.ServiceSpec) {
						spec.TaskTemplate.ContainerSpec.Image, spec.Labels[api.LabelStopped] = "migrate:1", "true"
					})
				}

				a.upgradeWith(stored)
				a.ends(2, tc.want, tc.runs)
				a.mu.Lock()
				defer a.mu.Unlock()
				if len(a.migrations["1"]) != 1 || len(a.migrations[tc.version]) != 1 {
					t.Errorf("the migrations have run in %v", a.migrations)
				}
			})
		})
	}
}

func TestSecretUpdateOf040GoesOn(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		state  swarm.UpdateState
		victim string
		want   swarm.UpdateState
	}{
		"good content":    {swarm.UpdateStateUpdating, "", swarm.UpdateStateCompleted},
		"bad content":     {swarm.UpdateStateUpdating, "loose", swarm.UpdateStateRollbackCompleted},
		"on its way back": {swarm.UpdateStateRollbackStarted, "", swarm.UpdateStateRollbackCompleted},
	} {
		t.Run(name, func(t *testing.T) {
			simulateApplication(t, func(t *testing.T, a *application) {
				a.shareSecret()
				// The former version stays in the store, because the services' previous specs have it.
				former, id := a.s.secret, a.replaceSecret("new")
				a.replacementEnds(swarm.UpdateStateCompleted, id)
				if tc.state == swarm.UpdateStateUpdating {
					former, id = id, former
				}

				// Only one service has begun its update to the version that the name stands for.
				a.updateService("loose", api.ServiceOptions{Rollback: "previous"}, func(*swarm.ServiceSpec) {})
				a.upgradeWith(fmt.Sprintf(`replacement/secret/key {"ID":%q,"State":%q,"Services":["app_migrate","app_web","loose","other_api",`+
					`"other_idle"],"Pending":["app_web","loose"],"Noun":"secret","Name":"key","Former":%q,"Begun":[%q]}`,
					id, tc.state, former, a.service("loose").ID))

				a.until("end of the update", func() bool {
					a.crashReplicas(tc.victim, id)
					return a.replacement().Ended()
				})
				if tc.want == swarm.UpdateStateCompleted {
					a.replacementEnds(tc.want, id)
				} else {
					a.replacementEnds(tc.want, former)
				}
			})
		})
	}
}

func (a *application) service(name string) swarm.Service {
	service, err := a.s.hosts[0].control.ServiceInspect(a.s.t.Context(), name, false)
	if err != nil {
		a.s.t.Fatal(err)
	}
	return service
}

func (a *application) giveImage(name, image string) {
	a.updateService(name, api.ServiceOptions{}, func(spec *swarm.ServiceSpec) { spec.TaskTemplate.ContainerSpec.Image = image })
}

func (a *application) readRecords(name, version string) string {
	data, err := os.ReadFile("testdata/0.4.0/" + name + ".txt")
	if err != nil {
		a.s.t.Fatal(err)
	}
	values := strings.NewReplacer("$version", version, "$app_migrate", a.service("app_migrate").ID, "$app_web", a.service("app_web").ID)
	return values.Replace(string(data))
}

// upgradeWith migrates some records beside the cluster's services, and stores the records.
func (a *application) upgradeWith(records string) {
	t, leader := a.s.t, a.leader()
	kv := leader.cluster.LocalStore.Store()
	pairs, _, err := kv.Range(t.Context(), object.KeyService, store.ReadFromLeader)
	if err != nil {
		t.Fatal(err)
	}

	isGiven := map[string]bool{}
	for line := range strings.Lines(records) {
		key, value, _ := strings.Cut(line, " ")
		op := store.Op{Key: key, Value: []byte(value)}
		if strings.HasPrefix(key, "stack-") {
			if op, err = object.Pack(key, new(json.RawMessage(value))); err != nil {
				t.Fatal(err)
			}
		}
		isGiven[key] = true
		pairs = append(pairs, store.Pair{Key: key, Value: op.Value})
	}
	if pairs, err = migrate.Pairs(t.Context(), pairs, leader.cluster.Secrets, func(string) {}); err != nil {
		t.Fatal(err)
	}

	var txn store.Txn
	for _, pair := range pairs {
		if isGiven[pair.Key] {
			txn.Then = append(txn.Then, store.Op{Key: pair.Key, Value: pair.Value})
		}
	}
	if _, err := kv.Txn(t.Context(), txn); err != nil {
		t.Fatal(err)
	}
	a.pass(moment) // until all hosts have the records
}
