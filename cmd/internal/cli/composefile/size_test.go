package composefile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/template"
)

// repeated joins a text for each number below n. %[1]d is that number, %[2]d the next, and %[3]d the one after that.
func repeated(n int, format string) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format+"%.0[4]s", i, i+1, i+2, "")
	}
	return text.String()
}

// With 100 services there are more paths than any search could walk, so this test ends only if none does.
func TestDependenciesAreVisitedOnce(t *testing.T) {
	chain := "services:\n" + repeated(100, "  s%[1]d: {image: a, depends_on: [s%[2]d, s%[3]d]}\n") + "  s100: {image: a}\n"
	app := mustTranslate(t, files{"compose.yaml": chain + "  s101: {image: a}\n"}.write(t), afar)
	if got := serviceOf(t, app, "s0").DependsOn; len(got) != 2 || app.Services[len(app.Services)-1].Spec.Name != "shop_s0" {
		t.Errorf("s0 depends on %v, or is not the last", got)
	}

	for last, want := range map[string]string{
		"{image: a, depends_on: [s99]}":                                                "dependency cycle detected: s99 -> s101 -> s99",
		"{image: a, depends_on: [s101]}":                                               "dependency cycle detected: s101 -> s101",
		"{image: a, network_mode: 'service:s99'}":                                      "dependency cycle detected: s99 -> s101 -> s99",
		"{image: a, depends_on: [gone]}":                                               `service "s101" depends on undefined service "gone"`,
		"{image: a, profiles: [debug]}":                                                `service "s99" depends on undefined service "s101"`,
		"{image: a, depends_on: [j]}\njobs: {j: {image: a, triggers: {manual: true}}}": `service "s101" cannot depend on job "j"`,
	} {
		_, err := Load(t.Context(), Options{Dir: files{"compose.yaml": chain + "  s101: " + last + "\n"}.write(t)})
		wantText(t, "the error", err, want)
	}
}

func TestVariablesDoNotExpandWithoutBound(t *testing.T) {
	doubling := "A0=12345678\n" + repeated(40, "A%[2]d=${A%[1]d}${A%[1]d}\n")
	large := "BIG=" + strings.Repeat("x", 60<<10) + "\n"
	plain := "services: {web: {image: a}}"
	const tooLong, tooMuch = "the value of A14 expands to more than 64 KiB", "more than 32 MiB in all"

	for name, tc := range map[string]struct {
		files files
		want  string
	}{
		".env":       {files{"compose.yaml": plain, ".env": doubling}, tooLong},
		"one name":   {files{"compose.yaml": plain, ".env": "A=1\n" + strings.Repeat("A=$A$A\n", 40)}, "the value of A expands"},
		"env_file":   {files{"compose.yaml": "services: {web: {image: a, env_file: a.env}}", "a.env": doubling}, tooLong},
		"label_file": {files{"compose.yaml": "services: {web: {image: a, label_file: a.env}}", "a.env": doubling}, tooLong},
		"include":    {files{"compose.yaml": "include: [db/compose.yaml]", "db/compose.yaml": plain, "db/.env": doubling}, tooLong},
		"lines":      {files{"compose.yaml": plain, ".env": large + repeated(600, "B%[1]d=$BIG\n")}, tooMuch},
		"compose file": {
			files{"compose.yaml": "services: {web: {image: a, command: " + strings.Repeat("$BIG", 600) + "}}", ".env": large}, tooMuch,
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := translate(t, Options{Dir: tc.files.write(t)}, afar)
			wantText(t, "the error", err, tc.want)
		})
	}

	_, _, err := ParseDotEnv(".env", []byte(doubling))
	wantText(t, "the error of env import", err, tooLong)
}

func TestTheBoundAcceptsWhatTheLoaderDoesInAnInclude(t *testing.T) {
	for _, dotEnv := range []string{"A=${COMPOSE_PROJECT_NAME}", "A=${COMPOSE_PROJECT_NAME:?}", "# caf\xe9\nA=shop"} {
		f := files{"compose.yaml": "name: shop\ninclude: [db/compose.yaml]", "db/compose.yaml": "services: {db: {image: $A}}", "db/.env": dotEnv}
		p, err := Load(t.Context(), Options{Dir: f.write(t)})
		if err != nil {
			t.Errorf("%q: %v", dotEnv, err)
		} else if image := p.model.Services["db"].Image; image != "shop" || len(p.Warnings) > 0 {
			t.Errorf("%q: the image is %q, with the warnings %q", dotEnv, image, p.Warnings)
		}
	}
}

func TestALongValueThatIsWrittenOutIsAccepted(t *testing.T) {
	long := strings.Repeat("x", 100<<10)
	t.Setenv("OUTER", long)
	for _, text := range []string{"A=" + long + "\nB=$A", "B=$OUTER"} {
		if vars, _, err := ParseDotEnv(".env", []byte(text)); err != nil || vars["B"] != long {
			t.Errorf("B has %d bytes: %v", len(vars["B"]), err)
		}
	}
}

func TestEachReferenceIsAPieceOfItsOwn(t *testing.T) {
	for _, piece := range []string{"${X:-v}", " $${ $X ${X:-${Y:-v}}", "{a: ${X?no}"} {
		if got := endOfFirstReference(strings.Repeat(piece, 3)); got != len(piece) {
			t.Errorf("%q ends at %d", piece, got)
		}
	}
}

func FuzzSubstitute(f *testing.F) {
	for _, text := range []string{"${A:-v} $$ ${U-${E:+x}}$A}", "${U:-{}} ${A}", "${U:-a\n} ${A}", "${U:-$${A}}${U:?no}", "${A:-x}${", "${U:-${}}${A}"} {
		f.Add(text)
	}
	lookup := func(name string) (string, bool) {
		value, isSet := map[string]string{"A": "${a}", "E": ""}[name]
		return value, isSet
	}
	f.Fuzz(func(t *testing.T, text string) {
		warningsOf(func() {
			want, wantErr := template.Substitute(text, lookup)
			got, err := substitute(text, lookup)
			if (err == nil) != (wantErr == nil) || err == nil && got != want {
				t.Errorf("%q gives %q, %v; want %q, %v", text, got, err, want, wantErr)
			}
		})
	})
}

func TestAnEnvFileIsRecordedOnceForAllItsServices(t *testing.T) {
	f := files{"compose.yaml": "services:\n" + repeated(30, "  s%[1]d: {image: a, env_file: .env}\n"), ".env": "A=1\nB=2\n"}
	p, err := Load(t.Context(), Options{Dir: f.write(t)})
	if err != nil {
		t.Fatal(err)
	}
	if got := p.EnvFileVariables(); len(got) != 1 || len(got[0].Services) != 30 || len(got[0].Variables) != 2 {
		t.Errorf("got %v", got)
	}
}

func TestALongChainOfIncludesIsRefused(t *testing.T) {
	f := files{"compose.yaml": "include: [1.yaml]"}
	for i := 1; i <= 2*maxNesting; i++ {
		f[fmt.Sprint(i, ".yaml")] = fmt.Sprintf("include: [%d.yaml]", i+1)
	}
	_, err := Load(t.Context(), Options{Dir: f.write(t)})
	wantText(t, "the error", err, "101.yaml: includes are nested more than 100 levels deep")
}

func TestNewOverlaysGetTheirSize(t *testing.T) {
	app := mustTranslate(t, files{"compose.yaml": `
services: {web: {image: a, networks: [default, given, old, v6, outer]}}
networks: {given: {ipam: {config: [{subnet: 10.5.0.0/28}]}}, old: {}, v6: {enable_ipv4: false, enable_ipv6: true}, outer: {external: true}}
`}.write(t), afar)

	got := app.NewOverlays(func(name string) bool { return name == "shop_old" })
	if subnets, isNew := got["shop_default"]; len(got) != 2 || !isNew || subnets != nil || got["shop_given"][0].Subnet.Bits() != 28 {
		t.Errorf("got %v", got)
	}
	app.SetSubnetSizes(map[string]int{"shop_default": 21})
	wantText(t, "the default network", string(marshal(app.Networks[0].Options.IPAM)), `"0.0.0.0/21"`)
}
