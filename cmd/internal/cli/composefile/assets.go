package composefile

import (
	"fmt"
	"path"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// setAssets translates x-assets, which is a directory or a list of them. It becomes a label of the service, so that adding it
// replaces no replica.
func (s *service) setAssets() {
	given, isGiven := s.Extensions[api.KeyAssets]
	if !isGiven || given == nil {
		if hasKeyLike(s.Extensions, api.KeyAssets) || hasKeyLike(s.deploy().Extensions, api.KeyAssets) {
			s.note("%s has no %s: write that key directly below the service, beside its image", s.Name, api.KeyAssets)
		}
		return
	}

	texts := []string{fmt.Sprint(given)}
	if list, isList := given.([]any); isList {
		texts = nil
		for _, item := range list {
			texts = append(texts, fmt.Sprint(item))
		}
	}
	if len(texts) == 0 {
		return
	}
	dirs, err := api.ParseAssets(strings.Join(texts, ","))
	if err != nil {
		s.refuse(api.KeyAssets, "%v", err)
		return
	}

	for _, dir := range dirs {
		if target := s.mountAbove(dir); target != "" {
			s.refuse(api.KeyAssets, "the mount at %s hides the image's directory %s: remove the mount, or this key", target, dir)
		}
	}
	s.spec.Labels[api.LabelAssets] = strings.Join(dirs, ",")
}

// mountAbove returns the target of a mount that contains a directory, or "".
func (s *service) mountAbove(dir string) string {
	var targets []string
	for _, v := range s.Volumes {
		targets = append(targets, v.Target)
	}
	for _, tmpfs := range s.Tmpfs {
		target, _, _ := strings.Cut(tmpfs, ":")
		targets = append(targets, target)
	}

	for _, target := range targets {
		if strings.HasPrefix(dir+"/", path.Join("/", target)+"/") {
			return target
		}
	}
	return ""
}
