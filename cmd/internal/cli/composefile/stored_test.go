package composefile

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func loadWithStored(t *testing.T, f files, stored ...string) (*Project, *Application) {
	t.Helper()
	p, err := Load(t.Context(), Options{Dir: f.write(t), Stored: func(stack string) (all api.StackVariables, _ error) {
		for _, pair := range stored {
			name, value, _ := strings.Cut(pair, "=")
			all.Variables = append(all.Variables, api.Variable{Name: name, Value: value})
		}
		if stack != "shop" {
			t.Errorf("the variables of %s are asked for", stack)
		}
		return all, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	app, err := p.Application(afar)
	if err != nil {
		t.Fatal(err)
	}
	return p, app
}

func TestStoredVariablesStandInForDotEnv(t *testing.T) {
	f := files{"compose.yaml": `
name: ${STAGE:-shop}
services: {web: {image: "a:${TAG:?}", env_file: .env, secrets: [key]}}
secrets: {key: {environment: KEY}}`}
	stored := []string{"KEY=new $1", "STAGE=other", "TAG=2"}

	for _, local := range []string{"", "\ufeffKEY=old\r\nDEBUG=1\r\nTAG=2\r\n"} {
		want, wantNotes := stored, ""
		if local != "" {
			f[".env"] = local
			want = slices.Concat([]string{"DEBUG=1"}, stored)
			wantNotes = "the stored value wins over this machine's for KEY: minictl env set changes it; not stored, and so taken from this machine: DEBUG"
		}

		p, app := loadWithStored(t, f, stored...)
		web := containerOf(t, app, "web")
		if p.Name != "shop" || web.Image != "a:2" || !slices.Equal(web.Env, want) || string(app.Secrets[0].Data) != "new $1" {
			t.Errorf("with %q, %s has %s with %q and the secret %q", local, p.Name, web.Image, web.Env, app.Secrets[0].Data)
		}
		if notes := strings.Join(p.VariableNotes(), "; "); notes != wantNotes {
			t.Errorf("with %q, the notes are %q", local, notes)
		}
	}
}

func TestUnsetVariableEmptiesNothing(t *testing.T) {
	for _, tc := range []struct{ keys, before, after, refused string }{
		{`environment: {A: "${X}"}`, "X=1", "", "X"},
		{`environment: ["A=pg://u:${X}@db/$Y"]`, "X=1\nY=2", "Y=2", "X"},
		{`command: "serve --pass ${X} --fast"`, "X=1", "", "X"},
		{`environment: {API_KEY: "${X:-}"}`, "X=1", "", "X"},
		{`environment: [API_KEY]`, "API_KEY=1", "", "API_KEY"},
		{`env_file: [{path: .env, required: false}]`, "API_KEY=1\nDEBUG=1", "", "API_KEY"},

		{`environment: {A: "${X}"}`, "X=1", "X=", ""},
		{`environment: {A: "${X}", B: "${Y}"}`, "Y=1", "Y=2", ""},
		{`environment: {A: "${X}${Y}"}`, "Y=1", "Y=2", ""},
		{`environment: {DEBUG: "${X:-}", API_KEY: "${X:-dev}"}`, "X=1", "", ""},
		{`environment: [DEBUG]`, "DEBUG=1", "", ""},
		{`env_file: .env`, "API_KEY=1\nA=1", "A=1", ""},
	} {
		load := func(dotEnv string) (*Project, *Application) {
			f := web(tc.keys)
			if dotEnv != "" {
				f[".env"] = dotEnv
			}
			return loadWithStored(t, f)
		}
		_, running := load(tc.before)
		p, app := load(tc.after)

		err := p.CheckUnset(t.Context(), app, map[string]swarm.ServiceSpec{"shop_web": running.Services[0].Spec}, nil)
		if (err != nil) != (tc.refused != "") || err != nil && !strings.Contains(err.Error(), " "+tc.refused+" is not set here") {
			t.Errorf("%s, from %q to %q: %v", tc.keys, tc.before, tc.after, err)
		}
	}
}

func TestSomeStoredVariablesDoNotReplaceADotEnv(t *testing.T) {
	withFile := web("env_file: .env")
	withFile[".env"] = "API_KEY=1\nTHEME=dark\n"
	laptop, running := loadWithStored(t, withFile, "LOG=info")
	specs := map[string]swarm.ServiceSpec{"shop_web": running.Services[0].Spec}

	for _, tc := range []struct {
		stored   []string
		unstored api.EnvFileVariables
		refused  string
	}{
		{[]string{"LOG=info", "API_KEY=1"}, laptop.EnvFileVariables(), "THEME"},
		{[]string{"LOG=info"}, nil, "API_KEY"},
		{[]string{"API_KEY=1", "THEME=dark"}, laptop.EnvFileVariables(), ""}, // after env rm LOG
	} {
		clone, app := loadWithStored(t, web("env_file: .env"), tc.stored...)
		err := clone.CheckUnset(t.Context(), app, specs, tc.unstored)
		if (err != nil) != (tc.refused != "") || err != nil && !strings.Contains(err.Error(), " "+tc.refused+" is not set here") {
			t.Errorf("with %q and %q: %v", tc.stored, tc.unstored, err)
		}
	}
}

func TestLocalValuesReferToStoredOnes(t *testing.T) {
	f := web(`environment: {A: "${URL}"}`)
	f[".env"] = "PASSWORD=old\nURL=pg://u:${PASSWORD}@db\nPRICE='$5'\n"
	_, app := loadWithStored(t, f, "PASSWORD=new")
	if env := containerOf(t, app, "web").Env; !slices.Equal(env, []string{"A=pg://u:new@db"}) {
		t.Errorf("the environment is %q", env)
	}
	if derived := DerivedVariables([]byte(f[".env"])); !slices.Equal(derived, []string{"URL"}) {
		t.Errorf("the derived variables are %q", derived)
	}
}

func FuzzDotEnvLine(f *testing.F) {
	for _, value := range []string{"", "plain", `a "b" \n $c ${d} $$ \$ 'e' # f\`, "-----BEGIN\r\nkey\n", " é\t\u00a0"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		_, _, _ = ParseDotEnv("any", []byte(value))
		if !utf8.ValidString(value) || strings.Contains(value, "\x00") { // the cluster stores neither
			return
		}
		got, _, err := ParseDotEnv("written", []byte(DotEnvLine("KEY", value)+"\n"))
		if err != nil || len(got) != 1 || got["KEY"] != value {
			t.Errorf("%q has become %q: %v", value, got, err)
		}
	})
}
