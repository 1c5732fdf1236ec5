package composefile

import (
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// fullName returns the name of a service in the cluster, where it has no dots and ends in a letter or digit.
func (p *Project) fullName(service string) string {
	name := p.Name + "_" + strings.ReplaceAll(service, ".", "-")
	if len(name) <= api.MaxServiceName && strings.TrimRight(name, "_-") == name {
		return name
	}

	suffix := "-" + api.ShortHash(service)
	return name[:min(len(name), api.MaxServiceName-len(suffix))] + suffix
}

// nameAfter returns a volume's name that shows a path, and differs for different paths.
func nameAfter(owner, path string) string {
	return owner + "_" + strings.TrimLeft(api.Slug(path, 40)+"-"+api.ShortHash(path), "-")
}
