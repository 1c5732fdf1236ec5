package access_test

import (
	"encoding/base64"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack"
)

// TestEveryKeyHasARule reads package keyspace, so that a new key cannot be forgotten.
func TestEveryKeyHasARule(t *testing.T) {
	t.Parallel()

	file, err := parser.ParseFile(token.NewFileSet(), "../../../../cluster/data/keyspace/keyspace.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	rules := append(kinds.Base(), control.Kinds(nil)...).Policy()
	for n := range ast.Preorder(file) {
		if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING && lit.Value != `"strings"` {
			key, _ := strconv.Unquote(lit.Value)
			if _, ok := rules[key]; !ok && key != keyspace.AllNodePrefixes {
				t.Errorf("the key %s has no rule", key)
			}
		}
	}
}

// state is a store's content.
type state map[string]store.Pair

func put[T any](s state, key string, value T) {
	b, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}

	var rev store.Revision
	for _, p := range s {
		rev = max(rev, p.Rev)
	}
	s[key] = store.Pair{Key: key, Value: b, Rev: rev + 1}
}

// deploy adds a service with a task on a node. All that is private to it is marked with "<name>-".
func (s state) deploy(name, on string) object.Task {
	mark := func(what string) string { return name + "-" + what }

	spec := swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: name, Labels: map[string]string{"password": mark("label"), api.LabelStack: "shop"}},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{
				Image: mark("image"), Env: []string{mark("env")}, Args: []string{mark("arg")},
				Secrets: []*swarm.SecretReference{{SecretID: mark("secret")}},
				Configs: []*swarm.ConfigReference{{ConfigID: mark("config")}},
			},
			Networks:  []swarm.NetworkAttachmentConfig{{Target: "n", Aliases: []string{"alias"}, DriverOpts: map[string]string{"o": mark("option")}}},
			LogDriver: &swarm.Driver{Options: map[string]string{"token": mark("log")}},
		},
	}
	put(s, object.KeyService+name, object.Service{ID: name, Spec: spec, Previous: &spec, Resolved: mark("image"), Auth: object.AuthOf([]byte(mark("auth")))})

	put(s, object.KeySecret+mark("secret"), object.Secret{Sealed: []byte(mark("sealed"))})
	put(s, object.KeyConfig+mark("config"), object.Config{})
	put(s, object.KeyConfigData+mark("config"), mark("data"))

	task := object.Task{ID: name + "1", Service: name, Name: name, Node: on, Spec: spec.TaskTemplate, Labels: spec.Labels, Desired: swarm.TaskStateRunning}
	put(s, object.KeyTask+task.ID, task)
	put(s, object.KeyStatus+task.ID, object.Status{Node: on, State: swarm.TaskStateRunning, Err: mark("output"), Down: mark("output")})

	binding := object.Binding{Replica: object.Replica{Service: name, Slot: 1}, Volume: mark("volume"), Node: on}
	put(s, binding.Key(), binding)
	put(s, object.KeyStorage+on, json.RawMessage(`{"copies":[{"name":"`+mark("volume")+`"}]}`))
	return task
}

// openSealer leaves what it seals readable.
type openSealer struct{}

func (openSealer) Reseal(b []byte) ([]byte, error) { return append([]byte("for w:"), b...), nil }

// seen returns all that the view shows, as text, with base64 decoded.
func (s state) seen(v *authz.View) string {
	var text string
	for _, p := range v.ReadablePairs(slices.SortedFunc(maps.Values(s), func(a, b store.Pair) int { return strings.Compare(a.Key, b.Key) })) {
		text += p.Key + " " + string(p.Value) + "\n"
	}

	for _, word := range strings.FieldsFunc(text, func(r rune) bool { return r == '"' || r == ':' }) {
		if b, err := base64.StdEncoding.DecodeString(word); err == nil {
			text += string(b) + "\n"
		}
	}
	return text
}

func expect(t *testing.T, when, seen string, has, lacks []string) {
	t.Helper()

	for _, s := range has {
		if !strings.Contains(seen, s) {
			t.Errorf("%s, the worker lacks %q", when, s)
		}
	}
	for _, s := range lacks {
		if strings.Contains(seen, s) {
			t.Errorf("%s, the worker has %q:\n%s", when, s, seen)
		}
	}
}

func TestWorkerSeesOnlyItsOwn(t *testing.T) {
	t.Parallel()

	s, view := state{}, control.Kinds(nil).Policy().NewView("w", openSealer{})
	web := s.deploy("web", "w")
	s.deploy("db", "m")
	s.deploy("waiting", "")
	put(s, object.KeySettings, object.Settings{Spec: swarm.Spec{CAConfig: swarm.CAConfig{SigningCAKey: "settings-key"}}})

	files := []string{"for w:web-sealed", "web-data", "for w:web-auth"}
	others := []string{"db-", "waiting-", "settings-"}

	seen := s.seen(view)
	expect(t, "with a task", seen, append([]string{"web-env", "web-volume"}, files...), others)
	expect(t, "to resolve names", seen, []string{`service/db `, `task/db1 `, `task-status/db1 `, `"alias"`}, nil)

	web.Desired = swarm.TaskStateShutdown
	put(s, object.KeyTask+web.ID, web)
	expect(t, "once that is to stop, whatever the worker reports", s.seen(view), []string{"web-env"}, slices.Concat(files, others))

	delete(s, object.KeyTask+web.ID)
	expect(t, "once it is deleted", s.seen(view), nil, []string{"web-env", "web-label", "web-image"})
}

// TestWorkerDrawsNoSecret: a status is a worker's own word, and cannot make a task its own.
func TestWorkerDrawsNoSecret(t *testing.T) {
	t.Parallel()

	s := state{}
	db := s.deploy("db", "m")
	put(s, object.KeyStatus+db.ID, object.Status{Node: "w", State: swarm.TaskStateRunning})

	expect(t, "with a status for another's task", s.seen(control.Kinds(nil).Policy().NewView("w", openSealer{})), nil, []string{"db-"})
}

// TestCredentialsOfAnOldImage: credentials that came with a new image are not for hosts that only run the old one.
func TestCredentialsOfAnOldImage(t *testing.T) {
	t.Parallel()

	s := state{}
	web := s.deploy("web", "w")
	web.Spec.ContainerSpec.Image = "old"
	put(s, object.KeyTask+web.ID, web)

	expect(t, "with the old image", s.seen(control.Kinds(nil).Policy().NewView("w", openSealer{})), nil, []string{"web-auth"})
}

func TestWorkerWrites(t *testing.T) {
	t.Parallel()

	s := state{}
	s.deploy("web", "w")
	s.deploy("db", "m")
	s.deploy("moves", "m")

	const moving = "task-hold/m/moves-volume"
	put(s, moving, json.RawMessage(`{"volume":"moves-volume","node":"m","id":"v1","to":{"node":"w"}}`))
	put(s, "task-hold/m/db-volume", object.Hold{Volume: "db-volume", Node: "m"})

	r := &authz.Request{
		Caller: node.Node{ID: "w", Role: node.Worker},
		Get:    func(key string) ([]byte, bool) { p, ok := s[key]; return p.Value, ok },
	}

	bound := func(service, rest string) [2]string {
		return [2]string{"task-binding/" + service + ".1/" + service + "-volume", `{"service":"` + service + `","slot":1,"volume":"` + service + `-volume",` + rest + `}`}
	}
	for _, c := range []struct {
		what    string
		op      [2]string // a key and its value; none deletes it
		allowed bool
	}{
		{"its task's status", [2]string{"task-status/web1", `{"node":"w"}`}, true},
		{"that of a task that was just deleted", [2]string{"task-status/gone", `{"node":"w"}`}, true},
		{"another's", [2]string{"task-status/db1", `{"node":"w"}`}, false},
		{"in another's name", [2]string{"task-status/db1", `{"node":"m"}`}, false},
		{"another's is deleted", [2]string{"task-status/db1"}, false},
		{"an unreadable one", [2]string{"task-status/web1", `{"node":"w","pid":"x"}`}, false},

		{"one that could not be passed on", [2]string{"task-status/web1", `{"node":"w","time":"2020-01-01T00:00:00+24:00"}`}, false},

		{"its volumes", [2]string{"task-storage/w", `{"copies":[{"name":"a"}]}`}, true},
		{"unreadable ones", [2]string{"task-storage/w", `[]`}, false},
		{"another's volumes", [2]string{"task-storage/m", `{}`}, false},
		{"another's storage", [2]string{"task-storage/m"}, false},
		{"another's ports", [2]string{"task-ports/m", `[]`}, false},

		{"its own task", [2]string{"task/web1", `{"node":"w"}`}, false},
		{"its service", [2]string{"service/web", `{}`}, false},
		{"its secret", [2]string{"secret/web-secret"}, false},
		{"its config", [2]string{"config-data/web-config", `""`}, false},
		{"the lead", [2]string{"service-leader", `"w"`}, false},

		{"it gives up its grant", [2]string{"network-grant/w/1"}, true},
		{"another's grant", [2]string{"network-grant/m/1"}, false},
		{"it grants itself a network", [2]string{"network-grant/w/1", `{"node":"w","networks":["n"]}`}, false},

		{"it holds its volume", [2]string{"task-hold/w/v", `{"volume":"v","node":"w"}`}, true},
		{"another's volume", [2]string{"task-hold/m/v", `{"volume":"v","node":"m","to":{"node":"w"}}`}, false},
		{"under another's key", [2]string{"task-hold/m/v", `{"volume":"v","node":"w"}`}, false},
		{"it ends a move to itself", [2]string{moving}, true},
		{"another's hold", [2]string{"task-hold/m/db-volume"}, false},

		{"it marks its binding", bound("web", `"node":"w","removedFrom":"web"`), true},
		{"it ends it", [2]string{bound("web", "")[0]}, true},
		{"it completes a move", bound("moves", `"node":"w","id":"v1"`), true},
		{"with another volume", bound("moves", `"node":"w","id":"v2"`), false},
		{"it draws a replica", bound("db", `"node":"w"`), false},
		{"it backdates its binding", bound("web", `"node":"w","created":"2001-01-01T00:00:00Z"`), false},
		{"it binds to other data", bound("web", `"node":"w","id":"other"`), false},
		{"one that has no binding", bound("new", `"node":"w"`), false},
		{"it pins its own", bound("web", `"node":"w","chosen":true`), false},
		{"it ends another's", [2]string{bound("db", "")[0]}, false},
	} {
		op := store.Op{Key: c.op[0], Value: []byte(c.op[1]), Delete: c.op[1] == ""}

		err := control.Kinds(nil).Policy().Check(r, store.Txn{Then: []store.Op{op}})
		if c.allowed && err != nil || !c.allowed && !errdefs.IsPermissionDenied(err) {
			t.Errorf("%s: %v, want allowed: %v", c.what, err, c.allowed)
		}
	}
}

func TestWorkerGetsTheFilesOfRoutesOnlyForItsProxy(t *testing.T) {
	t.Parallel()

	s, view := state{}, control.Kinds(nil).Policy().NewView("w", openSealer{})
	labels := map[string]string{api.LabelRoutes: "a.com:80,auth=team,cert=tls,error-page=sorry"}
	put(s, object.KeyService+"web", object.Service{ID: "web", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: labels}}})
	for id, name := range map[string]string{"first": "team", "second": "team", "key": "tls"} {
		spec := swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}}
		put(s, object.KeySecret+id, object.Secret{ID: id, Spec: spec, Sealed: []byte(id)})
	}
	put(s, object.KeyConfig+"c", object.Config{ID: "c", Spec: swarm.ConfigSpec{Annotations: swarm.Annotations{Name: "sorry"}}})
	put(s, object.KeyConfigData+"c", "back soon")

	record := object.Replacement{Noun: "secret", Name: "team", Former: "first"}
	record.Replacement = api.Replacement{ID: "second", State: swarm.UpdateStateUpdating}
	put(s, record.Key(), record)
	expect(t, "at first", s.seen(view), nil, []string{"for w:", "back soon", record.Key()})

	put(s, node.SpecKey("w"), node.Spec{Labels: map[string]string{api.LabelEdge: "true"}})
	expect(t, "after an update", s.seen(view), []string{"for w:second", "back soon", record.Key()}, []string{"first", "for w:key"})

	record.State = swarm.UpdateStateRollbackStarted
	record.Error = "some output"
	put(s, record.Key(), record)
	expect(t, "after its rollback", s.seen(view), []string{"for w:first"}, []string{"second", "some output"})

	put(s, node.SpecKey("w"), node.Spec{Labels: map[string]string{api.LabelEdge: "false"}})
	expect(t, "without a proxy", s.seen(view), nil, []string{"for w:", "back soon", record.Key()})
}

func TestWorkerSeesOnlyTheEdgeLabelOfOtherHosts(t *testing.T) {
	t.Parallel()

	s := state{}
	view := append(kinds.Base(), control.Kinds(nil)...).Policy().NewView("w", openSealer{})
	put(s, node.SpecKey("w"), node.Spec{Labels: map[string]string{"rack": "own-rack", api.LabelEdge: "false"}})
	put(s, node.SpecKey("serves"), node.Spec{Labels: map[string]string{"rack": "other-rack", api.LabelEdge: "true"}, Availability: "drain"})
	put(s, node.SpecKey("plain"), node.Spec{Labels: map[string]string{"rack": "other-rack"}})

	seen := s.seen(view)
	outline := node.SpecKey("serves") + ` {"labels":{"io.minictl.edge":"true"}}`
	expect(t, "with labels", seen, []string{"own-rack", outline}, []string{"other-rack", "drain", node.SpecKey("plain")})
	if n := strings.Count(seen, node.SpecKey("w")); n != 1 {
		t.Errorf("the worker has its own spec %d times", n)
	}
}

func TestWorkerSeesOnlyTheLimitsOfPolicies(t *testing.T) {
	t.Parallel()

	s, view := state{}, append(control.Kinds(nil), stack.Kinds(nil)...).Policy().NewView("w", openSealer{})
	limited := api.StackPolicy{Protected: true, Limits: api.StackLimits{Pids: 500}}
	put(s, object.KeyPolicy+"acme", object.Policy{StackPolicy: limited, Volumes: []string{"acme_data"}})
	put(s, object.KeyPolicy+"blog", object.Policy{StackPolicy: api.StackPolicy{Protected: true}})
	expect(t, "without a task", s.seen(view), []string{`acme {"Limits":{"Pids":500}}`}, []string{"Protected", "acme_data", "blog"})
}
