package stackfile

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/docker/cli/cli/compose/convert"
	"github.com/docker/cli/cli/compose/loader"
	"github.com/docker/cli/cli/compose/types"
	"go.yaml.in/yaml/v3"

	"github.com/minictl/minictl/testing/fields"
)

// Every key of a service reaches its spec, or is named by a warning or a refusal.
func TestEveryKey(t *testing.T) {
	const deployed = "cmd/internal/services/control:"
	rules := fields.Rules{
		"DependsOn":             {Warned: "depends_on"},
		"Tmpfs":                 {Tested: "cmd/internal/cli:TestStackDeployAppliesConfinement"},
		"DNS":                   {Warned: "dns"},
		"ExtraHosts":            {Warned: "extra_hosts"},
		"Networks":              {Value: `{"default": {"ipv6_address": "fd00::1"}}`, Warned: "ipv6_address"},
		"Restart":               {Value: `"no"`, Warned: "restart_policy"},
		"Volumes":               {Value: `[{"type": "tmpfs", "target": "/run"}]`},
		"Deploy.Mode":           {Value: `"global"`},
		"NanoCPUs":              {Value: `"0.5"`},
		"CredentialSpec.Config": {Refused: "credential spec"},
		"Secrets":               {Tested: deployed + "secrets:"},
		"Configs":               {Tested: deployed + "configs:"},
		"EnvFile":               {Inert: "the loader has merged it into the environment"},
		"Extras":                {Inert: "x- keys are the user's own"},
	}
	for f := range reflect.TypeFor[types.ServiceConfig]().Fields() {
		key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if key != "restart" && (slices.Contains(types.UnsupportedProperties, key) || types.DeprecatedProperties[key] != "") {
			rules[f.Name] = fields.Rule{Warned: key}
		}
	}

	fields.Walk(t, "", rules, func(service *types.ServiceConfig) fields.Outcome {
		text, err := yaml.Marshal(map[string]any{"services": map[string]any{"web": service}})
		if err != nil {
			t.Fatal(err)
		}
		file, err := loader.ParseYAML(text)
		if err != nil {
			t.Fatal(err)
		}

		dockers := slices.AppendSeq(loader.GetUnsupportedProperties(file), maps.Keys(loader.GetDeprecatedProperties(file)))
		spec, err := convert.Service(convert.NewNamespace("shop"), *service, nil, nil, nil, nil)
		files := stack("", string(text))
		return fields.Outcome{Err: err, Warnings: slices.Concat(dockers, files.Warnings(), files.Refusals()), Effect: spec}
	})
}
