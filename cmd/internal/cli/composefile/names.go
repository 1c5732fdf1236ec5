package composefile

import (
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// fullName returns the name of a service in the cluster, where it has no dots and ends in a letter or digit.
func (t *translation) fullName(service string) string {
	name := t.Name + "_" + strings.ReplaceAll(service, ".", "-")
	if len(name) <= api.MaxServiceName && strings.TrimRight(name, "_-") == name {
		return name
	}

	suffix := "-" + shortHash(service)
	return name[:min(len(name), api.MaxServiceName-len(suffix))] + suffix
}

// nameAfter returns a volume's name that shows a path, and differs for different paths.
func nameAfter(owner, path string) string {
	return owner + "_" + strings.TrimLeft(slug(path, 40)+"-"+shortHash(path), "-")
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:3])
}

var notInNames = regexp.MustCompile(`[^a-zA-Z0-9_.-]+`)

// slug returns the end of a path in the characters of a name, n of them at most.
func slug(path string, n int) string {
	name := strings.TrimRight(notInNames.ReplaceAllString(path, "-"), "_.-")
	return strings.TrimLeft(name[max(0, len(name)-n):], "_.-")
}
