package config

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// foreign is a setting of dockerd's that has no flag here, since there is nothing to set.
type foreign struct {
	is   any    // how it is here; it gives the kind, too
	so   string // a regular expression of further values that ask for the same
	here string // what holds here whatever is asked for; empty: who asks for something else is refused
}

// dockerd are its settings that have no flag here. docs/configuration.md has a line for each.
func dockerd() map[string]foreign {
	const (
		always  = ".*"
		cgroups = "containers' cgroups are made below minictl/ without systemd"
		spaces  = "everything is in containerd's namespace minictl"
	)

	return map[string]foreign{
		"allow-direct-routing":             {is: false},
		"allow-nondistributable-artifacts": {is: []string{}, so: always},
		"api-cors-header":                  {is: ""},
		"apparmor-profile":                 {is: ""},
		"authorization-plugins":            {is: []string{}},
		"bridge":                           {is: ""},
		"bridge-accept-fwmark":             {is: ""},
		"builder":                          {is: object{}, here: "BuildKit keeps its cache as its own configuration says"},
		"cdi-spec-dirs":                    {is: []string{}, here: "containers cannot ask for CDI devices"},
		"containerd-namespace":             {is: "minictl", here: spaces},
		"containerd-plugin-namespace":      {is: "minictl", here: spaces},
		"containerd-plugins-namespace":     {is: "minictl", here: spaces},
		"cpu-rt-period":                    {is: 0},
		"cpu-rt-runtime":                   {is: 0},
		"cri-containerd":                   {is: false},
		"default-gateway":                  {is: ""},
		"default-gateway-v6":               {is: ""},
		"deprecated-key-path":              {is: "", so: always},
		"disable-legacy-registry":          {is: true},
		"exec-opts":                        {is: []string{}, so: `native\.cgroupdriver=cgroupfs`, here: cgroups},
		"experimental":                     {is: false, here: "there are no experimental features"},
		"extension-config":                 {is: object{}},
		"extension-dirs":                   {is: []string{}},
		"features":                         {is: object{}, so: "(buildkit|containerd-snapshotter)=true", here: "features cannot be switched; images are containerd's, builds are BuildKit's"},
		"firewall-backend":                 {is: "nftables", here: "packet rules are written with nftables"},
		"init-path":                        {is: "", here: "the init of containers is minictl's own"},
		"ip-forward-no-drop":               {is: true, here: "the host's policy for forwarded packets stays as it is"},
		"live-restore":                     {is: true, here: "containers go on while the daemon is away"},
		"max-download-attempts":            {is: 5, here: "an interrupted pull goes on where it was when it is asked for again"},
		"min-api-version":                  {is: "1.24", here: "clients from API 1.24 on are answered"},
		"network-control-plane-mtu":        {is: 1500, here: "what hosts tell each other fits any MTU"},
		"network-diagnostic-port":          {is: 0},
		"node-generic-resources":           {is: []string{}},
		"nri-opts":                         {is: object{}, so: "enable=false"},
		"oom-score-adjust":                 {is: 0, here: "OOMScoreAdjust= in the daemon's systemd unit says it"},
		"raw-logs":                         {is: true, so: always},
		"restart":                          {is: true, here: "each container has a restart policy of its own"},
		"rootless":                         {is: false},
		"runtimes":                         {is: object{}, so: "(runc|crun)=.*", here: "containers run with runc or crun; one that asks for another runtime is refused"},
		"selinux-enabled":                  {is: false},
		"shutdown-timeout":                 {is: 15, here: "containers go on while the daemon is away"},
		"storage-driver":                   {is: "overlayfs", so: "overlay2?"},
		"storage-opts":                     {is: []string{}, so: `overlay2\.override_kernel_check=.*`},
		"swarm-default-advertise-addr":     {is: "", here: "say it to minictl cluster init --advertise-addr"},
		"userland-proxy-path":              {is: "", here: "the daemon itself relays what no rule can lead"},
		"userns-remap":                     {is: ""},
	}
}

type object = map[string]any

// read looks at what the file says: a note is what the user should know, an error that it cannot be had.
func (s foreign) read(key string, value json.RawMessage) (note string, err error) {
	wish := reflect.New(reflect.TypeOf(s.is))
	if err := strict(value, wish.Interface(), kindOf(s.is)); err != nil {
		return "", err
	}
	asked := wish.Elem().Interface()

	so := regexp.MustCompile("^(" + s.so + ")$")
	odd := slices.DeleteFunc(words(asked), func(w string) bool { return w == "" || s.so != "" && so.MatchString(w) })
	switch {
	case reflect.DeepEqual(asked, s.is), len(odd) == 0:
		return "", nil
	case s.here != "":
		return fmt.Sprintf("%s %s has no effect: %s", key, strings.Join(odd, ", "), s.here), nil
	}
	return "", fmt.Errorf("%s is not supported", strings.Join(odd, ", "))
}

// words are what a value consists of: a list's entries, an object's as KEY=VALUE, or the value itself.
func words(value any) (out []string) {
	switch v := value.(type) {
	case []string:
		return slices.Clone(v)
	case object:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			text, _ := json.Marshal(v[key]) // it was JSON
			out = append(out, key+"="+string(text))
		}
		return out
	}
	return []string{fmt.Sprint(value)}
}

// kindOf says what a value has to look like.
func kindOf(value any) string {
	switch value.(type) {
	case bool:
		return "true or false"
	case int:
		return "a number"
	case []string:
		return "a list of strings"
	case object:
		return "an object"
	}
	return "a string"
}
