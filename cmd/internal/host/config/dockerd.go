package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// fixedSetting is a dockerd setting that is not configurable in minictl.
type fixedSetting struct {
	value      any    // minictl's value, which also defines the JSON type
	equivalent string // regular expression of equivalent values
	reason     string // why other values are ignored; if empty, they are rejected
}

// anyValue is the equivalent of a setting that makes no difference at all.
const anyValue = ".*"

// dockerd returns dockerd's settings that minictl only checks, by their keys.
func dockerd() map[string]fixedSetting {
	const (
		cgroups = "containers' cgroups are made below minictl/ without systemd"
		spaces  = "everything is in containerd's namespace minictl"
	)

	return map[string]fixedSetting{
		"allow-direct-routing":             {value: false},
		"allow-nondistributable-artifacts": {value: []string{}, equivalent: anyValue},
		"api-cors-header":                  {value: ""},
		"apparmor-profile":                 {value: ""},
		"authorization-plugins":            {value: []string{}},
		"bridge":                           {value: ""},
		"bridge-accept-fwmark":             {value: ""},
		"builder":                          {value: object{}, reason: "the build cache has BuildKit's default limits"},
		"containerd-namespace":             {value: "minictl", reason: spaces},
		"containerd-plugin-namespace":      {value: "minictl", reason: spaces},
		"containerd-plugins-namespace":     {value: "minictl", reason: spaces},
		"cpu-rt-period":                    {value: 0},
		"cpu-rt-runtime":                   {value: 0},
		"cri-containerd":                   {value: false},
		"default-gateway":                  {value: ""},
		"default-gateway-v6":               {value: ""},
		"deprecated-key-path":              {value: "", equivalent: anyValue},
		"disable-legacy-registry":          {value: true},
		"exec-opts":                        {value: []string{}, equivalent: `native\.cgroupdriver=cgroupfs`, reason: cgroups},
		"experimental":                     {value: false, reason: "there are no experimental features"},
		"extension-config":                 {value: object{}},
		"extension-dirs":                   {value: []string{}},
		"features": {
			value:      object{},
			equivalent: "(buildkit|cdi|containerd-snapshotter)(=true)?",
			reason:     "features cannot be switched; images are containerd's, builds are BuildKit's",
		},
		"firewall-backend":          {value: "nftables", reason: "packet rules are written with nftables"},
		"init-path":                 {value: "", reason: "the init of containers is minictl's own"},
		"live-restore":              {value: true, reason: "containers keep running while the daemon is down"},
		"max-download-attempts":     {value: 5, reason: "an interrupted pull resumes when it is repeated"},
		"min-api-version":           {value: "1.24", reason: "clients from API 1.24 on are answered"},
		"network-control-plane-mtu": {value: 1500, reason: "cluster traffic fits any MTU"},
		"network-diagnostic-port":   {value: 0},
		"node-generic-resources":    {value: []string{}},
		"nri-opts":                  {value: object{}, equivalent: "enable=false"},
		"oom-score-adjust":          {value: 0, reason: "set OOMScoreAdjust= in the daemon's systemd unit"},
		"raw-logs":                  {value: true, equivalent: anyValue},
		"restart":                   {value: true, reason: "each container has a restart policy of its own"},
		"rootless":                  {value: false},
		"runtimes": {
			value:      object{},
			equivalent: "(runc|crun|nvidia)=.*",
			reason:     "containers run with runc or crun; one that asks for another runtime is refused",
		},
		"selinux-enabled":              {value: false},
		"shutdown-timeout":             {value: 15, reason: "containers keep running while the daemon is down"},
		"storage-driver":               {value: "overlayfs", equivalent: "overlay2?"},
		"storage-opts":                 {value: []string{}, equivalent: `overlay2\.override_kernel_check=.*`},
		"swarm-default-advertise-addr": {value: "", reason: "use minictl cluster init --advertise-addr"},
		"userland-proxy-path":          {value: "", reason: "the proxy is built into the daemon"},
		"userns-remap":                 {value: ""},
	}
}

type object = map[string]any

// dockerdFlags adds a flag for each of these settings. The help leaves them out, since they change nothing.
func dockerdFlags(f *pflag.FlagSet) {
	singular := map[string]string{}
	for flag, key := range plural() {
		singular[key] = flag
	}

	short := map[string]string{"bridge": "b", "restart": "r", "storage-driver": "s"}
	for key, s := range dockerd() {
		name := cmp.Or(singular[key], key)
		switch value := s.value.(type) {
		case bool:
			f.BoolP(name, short[key], value, "")
		case int:
			f.Int(name, value, "")
		case string:
			f.StringP(name, short[key], value, "")
		default:
			f.StringArray(name, nil, "")
		}
		f.Lookup(name).Hidden = true
	}
}

// checkDockerdFlags treats those flags as the file's keys are treated.
func (c *Config) checkDockerdFlags(f *pflag.FlagSet) (refused error) {
	settings := dockerd()
	f.Visit(func(flag *pflag.Flag) {
		s, ok := settings[keyOf(flag.Name)]
		if !ok {
			return
		}

		requested := []string{flag.Value.String()}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			requested = list.GetSlice()
		}

		if note, err := s.check("--"+flag.Name, requested); err != nil {
			refused = errors.Join(refused, fmt.Errorf("--%s: %w", flag.Name, err))
		} else if note != "" {
			c.Notes = append(c.Notes, note)
		}
	})
	return refused
}

// read checks the file's value.
func (s fixedSetting) read(key string, value json.RawMessage) (note string, err error) {
	decoded := reflect.New(reflect.TypeOf(s.value))
	if err := decodeStrict(value, decoded.Interface(), kindOf(s.value)); err != nil {
		return "", err
	}
	return s.check(key, words(decoded.Elem().Interface()))
}

// check returns a warning if a value is ignored, and an error if it is rejected.
func (s fixedSetting) check(key string, requested []string) (note string, err error) {
	equivalent := regexp.MustCompile("^(" + s.equivalent + ")$")
	differing := slices.DeleteFunc(slices.Clone(requested),
		func(w string) bool { return w == "" || s.equivalent != "" && equivalent.MatchString(w) })
	switch {
	case slices.Equal(requested, words(s.value)), len(differing) == 0:
		return "", nil
	case s.reason != "":
		return fmt.Sprintf("%s %s has no effect: %s", key, strings.Join(differing, ", "), s.reason), nil
	}
	return "", fmt.Errorf("%s is not supported", strings.Join(differing, ", "))
}

// words flattens a value into list entries, KEY=VALUE pairs, or the scalar itself.
func words(value any) (out []string) {
	switch v := value.(type) {
	case []string:
		return v
	case object:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			text, _ := json.Marshal(v[key]) // it was JSON
			out = append(out, key+"="+string(text))
		}
		return out
	}
	return []string{fmt.Sprint(value)}
}

// kindOf describes a value's JSON type for error messages.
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
