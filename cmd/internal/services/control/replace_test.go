package control

import (
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// rotation is a cluster in which the services web and api and the job migrate use key, a secret or a config. The test is its leader.
type rotation struct {
	*testing.T
	c    *Control
	noun string
}

func eachNoun(t *testing.T, test func(r rotation)) {
	for _, noun := range []string{nounSecret, nounConfig} {
		t.Run(noun, func(t *testing.T) {
			r := rotation{t, newControl(t), noun}
			id := r.create(swarm.Annotations{Name: "key"})

			for _, name := range []string{"web", "api", "migrate"} {
				spec := web()
				if spec.Name = name; name == "migrate" {
					spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
				}

				file := swarm.SecretReferenceFileTarget{Name: "key", UID: "0", GID: "0"}
				if c := spec.TaskTemplate.ContainerSpec; noun == nounSecret {
					c.Secrets = []*swarm.SecretReference{{SecretID: id, SecretName: "key", File: &file}}
				} else {
					c.Configs = []*swarm.ConfigReference{{ConfigID: id, ConfigName: "key", File: new(swarm.ConfigReferenceFileTarget(file))}}
				}
				_, err := r.c.ServiceCreate(t.Context(), spec, api.ServiceOptions{})
				r.must(err)
			}
			test(r)
		})
	}
}

func (r rotation) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r rotation) create(a swarm.Annotations) (id string) {
	r.Helper()
	var err error
	if r.noun == nounSecret {
		id, err = r.c.Contents().SecretCreate(r.Context(), swarm.SecretSpec{Annotations: a, Data: []byte("old")})
	} else {
		id, err = r.c.Contents().ConfigCreate(r.Context(), swarm.ConfigSpec{Annotations: a, Data: []byte("old")})
	}
	r.must(err)
	return id
}

func (r rotation) replace(data string) api.Replacement {
	r.Helper()
	begun, err := r.c.Contents().Replace(r.Context(), r.noun, "key", []byte(data))
	r.must(err)
	return begun
}

func (r rotation) service(name string) *object.Service {
	r.Helper()
	s, err := serviceKind.one(r.Context(), r.c.records(), name)
	r.must(err)
	return s
}

// end ends the updates of services.
func (r rotation) end(state swarm.UpdateState, names ...string) {
	for _, name := range names {
		s := r.service(name)
		s.Update = &swarm.UpdateStatus{State: state, Message: string(state)}
		put(r.T, r.c, object.KeyService+s.ID, s)
	}
}

func (r rotation) update(name string, o api.ServiceOptions) {
	r.Helper()
	s := r.service(name)
	s.Spec.TaskTemplate.ForceUpdate++
	_, err := r.c.ServiceUpdate(r.Context(), name, uint64(s.Rev), s.Spec, o)
	r.must(err)
}

// expect does the leader's writes for a state of the replacement. It then compares what the name, web, api and migrate have, and all
// stored content.
func (r rotation) expect(state swarm.UpdateState, want string) api.Replacement {
	r.Helper()
	_, record, err := r.c.Contents().loadCurrentVersion(r.Context(), r.noun, "key", false)
	r.must(err)
	record.State = state
	save, err := record.SaveTxn()
	r.must(err)
	record.Rev, err = r.c.Store.Txn(r.Context(), save)
	r.must(err)
	if record.Ended() {
		r.must(r.c.Contents().DeleteUnusedVersions(r.Context(), record))
	} else {
		for _, name := range record.Services {
			r.must(r.c.Contents().GiveCurrentVersion(r.Context(), record, r.service(name).ID))
		}
	}

	all, err := r.c.records().loadVersions(r.Context(), r.noun, false)
	r.must(err)
	content, stored := map[string]string{}, []string{}
	for _, e := range all {
		for _, data := range []string{"old", "new", "newer"} {
			if r.c.Contents().hasContent(r.noun, e, []byte(data)) {
				content[e.id], stored = data, append(stored, data)
			}
		}
	}
	slices.Sort(stored)

	var got []string
	secrets, _ := r.c.Contents().SecretList(r.Context(), nil)
	configs, _ := r.c.Contents().ConfigList(r.Context(), nil)
	for _, v := range secrets {
		got = append(got, content[v.ID]+":")
	}
	for _, v := range configs {
		got = append(got, content[v.ID]+":")
	}
	for _, name := range []string{"web", "api", "migrate"} {
		got = append(got, content[*object.ReferencedIDs(r.noun, r.service(name).Spec.TaskTemplate.ContainerSpec)["key"][0]])
	}

	now, err := r.c.Contents().Replacement(r.Context(), r.noun, "key")
	r.must(err)
	if text := strings.Join(got, " ") + " | " + strings.Join(stored, " "); text != want || now.State != state {
		r.Fatalf("%s, %q; want %s, %q", now.State, text, state, want)
	}
	return now
}

func TestReplace(t *testing.T) {
	eachNoun(t, func(r rotation) {
		if same := r.replace("old"); same.ID != "" {
			r.Errorf("the same content: %+v", same)
		}

		job, begun := r.service("migrate"), r.replace("new")
		r.expect("updating", "new: new new new | new old")
		if again := r.replace("new"); again.ID != begun.ID {
			r.Errorf("a repeated command does not join the first: %+v", again)
		}
		if now := r.service("migrate"); now.Version != job.Version || now.Job.JobIteration != job.Job.JobIteration {
			r.Error("the job runs again")
		}

		r.end("completed", "api")
		if now := r.expect("updating", "new: new new new | new old"); !slices.Equal(now.Pending, []string{"web"}) {
			r.Errorf("%v are pending", now.Pending)
		}
		r.expect("paused", "new: new new new | new old")
		if again := r.replace("new"); again.ID != begun.ID || again.Ended() {
			r.Errorf("a repeated command does not wait again: %+v", again)
		}

		r.end("completed", "web")
		r.expect("completed", "new: new new new | new old")

		r.update("web", api.ServiceOptions{Rollback: "previous"})
		r.expect("completed", "new: old new new | new old")
		r.end("rollback_completed", "web")

		r.replace("new")
		r.expect("updating", "new: new new new | new new old")
		r.end("completed", "web", "api")
		r.expect("completed", "new: new new new | new new old")

		task := object.Task{ID: "t", Service: job.ID, Spec: job.Spec.TaskTemplate, Desired: swarm.TaskStateRunning}
		put(r.T, r.c, object.KeyTask+"t", task)
		r.update("web", api.ServiceOptions{})
		r.update("api", api.ServiceOptions{})
		r.expect("completed", "new: new new new | new old")

		task.Desired = swarm.TaskStateShutdown
		put(r.T, r.c, object.KeyTask+"t", task)
		r.expect("completed", "new: new new new | new")
	})
}

func TestFailedReplaceGoesBackEverywhere(t *testing.T) {
	eachNoun(t, func(r rotation) {
		r.replace("new")
		r.expect("updating", "new: new new new | new old")
		r.replace("newer")
		r.expect("updating", "newer: newer newer newer | new newer old")

		r.end("completed", "api")
		r.end("paused", "web")
		r.expect("rollback_started", "old: old old old | new newer old")

		r.end("rollback_completed", "web", "api")
		r.expect("rollback_completed", "old: old old old | old")
	})
}

func TestRemovalTakesAllVersions(t *testing.T) {
	eachNoun(t, func(r rotation) {
		remove := map[string]func() error{
			nounSecret: func() error { return r.c.Contents().SecretRemove(r.Context(), "key") },
			nounConfig: func() error { return r.c.Contents().ConfigRemove(r.Context(), "key") },
		}[r.noun]

		r.replace("new")
		if err := remove(); err == nil || !strings.Contains(err.Error(), "minictl "+r.noun+" update key") {
			r.Errorf("while services have the old version: %v", err)
		}

		for _, name := range []string{"web", "api", "migrate"} {
			r.must(r.c.ServiceRemove(r.Context(), name))
		}
		r.must(remove())

		for _, prefix := range []string{object.KeySecret, object.KeyConfig, object.KeyConfigData, object.KeyReplacement} {
			if left, _, _ := r.c.Store.Range(r.Context(), prefix, true); len(left) > 0 {
				r.Errorf("%s is left", left[0].Key)
			}
		}
	})
}

func TestReplaceRefuses(t *testing.T) {
	eachNoun(t, func(r rotation) {
		r.create(swarm.Annotations{Name: "shop_token.01234567", Labels: map[string]string{api.LabelStack: "shop", api.LabelDeploy: "file"}})
		refuses := func(ref, data, want string) {
			r.Helper()
			if _, err := r.c.Contents().Replace(r.Context(), r.noun, ref, []byte(data)); err == nil || !strings.Contains(err.Error(), want) {
				r.Errorf("%s: %v, want %s", ref, err, want)
			}
		}

		for _, ref := range []string{"token", "shop_token", "shop_token.01234567"} {
			refuses(ref, "new", "comes from the files of shop")
		}
		refuses("no_such", "new", "not found")
		refuses("key", "", "larger than 0")
		refuses("key", strings.Repeat("x", api.MaxConfig), "less than")
	})
}
