package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	strictjson "sigs.k8s.io/json"

	"github.com/minictl/minictl/cmd/internal/pkg/typo"
	"github.com/minictl/minictl/runtime/textfile"
)

// readFile applies the configuration file to the flags. The file may be missing unless --config-file was given.
func (c *Config) readFile(f *pflag.FlagSet) error {
	text, err := textfile.Read(c.File)
	if errors.Is(err, fs.ErrNotExist) && !f.Changed("config-file") {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the daemon's configuration: %w", err)
	}
	if c.Notes, err = apply(text, f); err != nil {
		return fmt.Errorf("unable to configure the daemon with file %s: %w", c.File, err)
	}
	return nil
}

// apply sets flags from a JSON object, and returns warnings about ignored keys. Like dockerd, it rejects unknown keys
// and keys that are also on the command line.
func apply(text []byte, f *pflag.FlagSet) (notes []string, err error) {
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, nil
	}
	keys := map[string]json.RawMessage{}
	if err := textfile.JSON(text, &keys); err != nil {
		return nil, err
	}
	duplicates, _ := strictjson.UnmarshalStrict(text, new(any), strictjson.DisallowDuplicateFields) // the text is valid JSON
	for _, duplicate := range duplicates {
		notes = append(notes, fmt.Sprintf("%v: the last value wins", duplicate))
	}
	if err := flatten(keys); err != nil {
		return nil, err
	}

	var unknown, suggestions, twice, refused []string
	flags := map[string]*pflag.Flag{}
	others := dockerd()
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		flag := flagOf(key, f)
		other, isOther := others[key]
		switch {
		case isOther && !flag.Changed:
			note, err := other.read(key, keys[key])
			if err != nil {
				refused = append(refused, key+": "+err.Error())
			}
			if note != "" {
				notes = append(notes, note)
			}
		case flag == nil:
			unknown = append(unknown, key)
			if near := typo.Nearest(key, Keys(f)); near != "" {
				suggestions = append(suggestions, near)
			}
		case flag.Changed:
			twice = append(twice, fmt.Sprintf("%s: (from flag: %s, from file: %s)", key, flag.Value, bytes.TrimSpace(keys[key])))
		default:
			flags[key] = flag
		}
	}

	switch {
	case len(suggestions) > 0:
		return nil, fmt.Errorf("the following directives don't match any configuration option: %s: did you mean %s?",
			strings.Join(unknown, ", "), strings.Join(suggestions, ", "))
	case len(unknown) > 0:
		return nil, fmt.Errorf("the following directives don't match any configuration option: %s", strings.Join(unknown, ", "))
	case len(twice) > 0:
		return nil, fmt.Errorf("the following directives are specified both as a flag and in the configuration file: %s",
			strings.Join(twice, ", "))
	case len(refused) > 0:
		return nil, errors.New(strings.Join(refused, "; "))
	}

	for _, key := range slices.Sorted(maps.Keys(flags)) {
		if err := set(flags[key], keys[key]); err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
	}
	return notes, nil
}

// flatten normalizes dockerd's alternative forms: the nested proxies object and the singular host-gateway-ip.
func flatten(keys map[string]json.RawMessage) error {
	if inner, ok := keys["proxies"]; ok {
		var proxies map[string]json.RawMessage
		if err := decodeStrict(inner, &proxies, "an object of http-proxy, https-proxy and no-proxy"); err != nil {
			return fmt.Errorf("proxies: %w", err)
		}
		delete(keys, "proxies")
		maps.Copy(keys, proxies)
	}

	if one, ok := keys["host-gateway-ip"]; ok {
		if _, both := keys["host-gateway-ips"]; both {
			return errors.New("host-gateway-ip and host-gateway-ips must not both be specified in the config file")
		}
		delete(keys, "host-gateway-ip")
		keys["host-gateway-ips"] = slices.Concat([]byte("["), one, []byte("]"))
	}
	return nil
}

// plural maps repeatable flags to their keys, which are plural as in dockerd.
func plural() map[string]string {
	out := map[string]string{"insecure-registry": "insecure-registries", "add-runtime": "runtimes", "metadata-address": "metadata-addresses"}
	for _, flag := range []string{
		"host", "label", "registry-mirror", "log-opt", "cluster-store-opt", "default-address-pool", "default-network-opt", "dns-opt",
		"default-ulimit", "host-gateway-ip", "authorization-plugin", "cdi-spec-dir", "exec-opt", "extension-dir", "feature",
		"node-generic-resource", "storage-opt",
	} {
		out[flag] = flag + "s"
	}
	return out
}

// keyOf returns a flag's key in the file, or "" for flags that exist only on the command line.
func keyOf(flag string) string {
	switch flag {
	case "config-file", "validate", "cleanup", "force", "purge", "help":
		return ""
	}
	if key, ok := plural()[flag]; ok {
		return key
	}
	return flag
}

// flagOf finds a key's flag.
func flagOf(key string, f *pflag.FlagSet) (found *pflag.Flag) {
	f.VisitAll(func(flag *pflag.Flag) {
		if key != "" && keyOf(flag.Name) == key {
			found = flag
		}
	})
	return found
}

// Keys returns all valid keys of the file, sorted.
func Keys(f *pflag.FlagSet) []string {
	var out []string
	f.VisitAll(func(flag *pflag.Flag) {
		if key := keyOf(flag.Name); key != "" {
			out = append(out, key)
		}
	})
	slices.Sort(out)
	return out
}

// fromFile marks the flags that the file has set.
const fromFile = "minictl_from_file"

// fromJSON is implemented by flag values whose form in the file is an object or a list of objects.
type fromJSON interface {
	setJSON(value json.RawMessage) error
}

// set assigns the file's value to a flag. The JSON type must match: "true" is not a boolean.
func set(flag *pflag.Flag, value json.RawMessage) error {
	var err error
	if own, ok := flag.Value.(fromJSON); ok {
		err = own.setJSON(value)
	} else {
		err = setPlain(flag, value)
	}
	if err == nil {
		flag.Annotations = map[string][]string{fromFile: nil}
	}
	return err
}

func setPlain(flag *pflag.Flag, value json.RawMessage) error {
	switch flag.Value.Type() {
	case "bool":
		var b bool
		if err := decodeStrict(value, &b, "true or false"); err != nil {
			return err
		}
		return flag.Value.Set(fmt.Sprint(b))
	case "int":
		var n int
		if err := decodeStrict(value, &n, "a number"); err != nil {
			return err
		}
		return flag.Value.Set(fmt.Sprint(n))
	case "stringArray":
		var list []string
		if err := decodeStrict(value, &list, "a list of strings"); err != nil {
			return err
		}
		return flag.Value.(pflag.SliceValue).Replace(list)
	case "map":
		var values map[string]string
		if err := decodeStrict(value, &values, "an object of strings"); err != nil {
			return err
		}
		var errs []error
		for _, k := range slices.Sorted(maps.Keys(values)) {
			errs = append(errs, flag.Value.Set(k+"="+values[k]))
		}
		return errors.Join(errs...)
	}

	var s string
	if err := decodeStrict(value, &s, "a string"); err != nil {
		return err
	}
	return flag.Value.Set(s)
}

func decodeStrict(value json.RawMessage, into any, want string) error {
	if json.Unmarshal(value, into) != nil || bytes.Equal(bytes.TrimSpace(value), []byte("null")) {
		return fmt.Errorf("want %s, not %s", want, value)
	}
	return nil
}

// isSet reports whether a flag was given on the command line or in the file.
func isSet(f *pflag.FlagSet, name string) bool {
	flag := f.Lookup(name)
	if flag == nil {
		return false
	}
	_, inFile := flag.Annotations[fromFile]
	return flag.Changed || inFile
}
