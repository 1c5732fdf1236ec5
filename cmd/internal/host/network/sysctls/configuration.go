package sysctls

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/minictl/minictl/netdriver/nl"
)

// asksForForwarding reports whether the sysctl configuration below root turns on the forwarding that key names. The guides of
// VPNs have users write such a line, often long after minictl has started.
func asksForForwarding(root, key string) bool {
	keys := []string{key}
	if key == nl.Forwarding {
		keys = append(keys, "net/ipv4/conf/all/forwarding") // another name for the same setting
	}

	isOn := false
	for _, file := range configurationFiles(root) {
		text, _ := os.ReadFile(file) // such as a dangling link, which sysctl skips too
		if value, isSet := lastValue(string(text), keys); isSet {
			isOn = value != "0"
		}
	}
	return isOn
}

// configurationFiles lists the files in the order in which they are applied: see sysctl.d(5).
func configurationFiles(root string) []string {
	byName := map[string]string{}
	// A file hides those of the same name in the directories before its own.
	for _, dir := range []string{"lib", "usr/lib", "usr/local/lib", "run", "etc"} {
		found, _ := filepath.Glob(filepath.Join(root, dir, "sysctl.d", "*.conf")) // the pattern is valid
		for _, file := range found {
			byName[filepath.Base(file)] = file
		}
	}

	var files []string
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		files = append(files, byName[name])
	}
	return append(files, filepath.Join(root, "etc/sysctl.conf"), filepath.Join(root, "etc/ufw/sysctl.conf"))
}

// lastValue returns the last value that the text of a sysctl.conf gives to one of the keys, which have slashes.
func lastValue(text string, keys []string) (value string, isSet bool) {
	for line := range strings.Lines(text) {
		name, assigned, _ := strings.Cut(line, "=")
		words := strings.Fields(assigned)
		if len(words) == 0 {
			continue
		}

		// A leading "-" means that errors are ignored. A comment needs no handling: with its "#" or ";" it matches no key.
		pattern := strings.ReplaceAll(strings.TrimPrefix(strings.TrimSpace(name), "-"), ".", "/")
		for _, key := range keys {
			if matches, _ := path.Match(pattern, key); matches {
				value, isSet = words[0], true
			}
		}
	}
	return value, isSet
}
