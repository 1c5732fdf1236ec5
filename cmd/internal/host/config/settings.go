package config

import (
	"slices"

	"github.com/spf13/pflag"
)

// Support says what the daemon does with a setting.
type Support string

// The kinds of support.
const (
	Applied Support = "applied"
	Ignored Support = "ignored" // a setting of dockerd that is accepted with any value
	Refused Support = "refused" // a setting of dockerd that is accepted only with its default
)

// Setting describes a key of the configuration file, for the reference page.
type Setting struct {
	Key         string
	Flag        string
	Type        string // in JSON
	Default     string // empty if there is none, or if Description gives it
	Description string // of an ignored setting, the reason for that
	Support     Support
}

// Settings describes all keys of the configuration file, in alphabetical order.
func Settings() []Setting {
	flags := pflag.NewFlagSet("daemon", pflag.ContinueOnError)
	new(Config).Flags(flags)

	var settings []Setting
	for _, key := range Keys(flags) {
		flag := flagOf(key, flags)
		s := Setting{Key: key, Flag: flag.Name, Type: jsonType(flag), Description: flag.Usage, Support: Applied}
		if !slices.Contains([]string{"[]", "map[]", "0"}, flag.DefValue) {
			s.Default = flag.DefValue
		}
		if fixed, ok := dockerd()[key]; ok {
			s.Description = fixed.reason
			s.Support = fixed.support()
		}
		settings = append(settings, s)
	}
	return settings
}

func (s fixedSetting) support() Support {
	if s.reason == "" && s.equivalent != anyValue {
		return Refused
	}
	return Ignored
}

func jsonType(flag *pflag.Flag) string {
	switch flag.Value.Type() {
	case "bool":
		return "boolean"
	case "int":
		return "number"
	case "stringArray", "pools":
		return "list"
	case "map", "networkOptions", "ulimits":
		return "object"
	}
	return "string"
}
