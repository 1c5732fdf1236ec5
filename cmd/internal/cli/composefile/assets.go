package composefile

import (
	"fmt"
	"path"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
)

// setAssets translates x-assets, which is a directory or a list of them. It becomes a label of the service, so that adding it
// replaces no replica.
func (tr *mountTranslator) setAssets() {
	given, isGiven := tr.given.Extensions[api.KeyAssets]
	if !isGiven || given == nil {
		if hasKeyLike(tr.given.Extensions, api.KeyAssets) || hasKeyLike(value(tr.given.Deploy).Extensions, api.KeyAssets) {
			tr.report.note("%s has no %s: write that key directly below the service, beside its image", tr.given.Name, api.KeyAssets)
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
		tr.report.refuse(api.KeyAssets, "%v", err)
		return
	}

	for _, dir := range dirs {
		if target := mountAbove(tr.given, dir); target != "" {
			tr.report.refuse(api.KeyAssets, "the mount at %s hides the image's directory %s: remove the mount, or this key", target, dir)
		}
	}
	tr.spec.Labels[api.LabelAssets] = strings.Join(dirs, ",")
}

// mountAbove returns the target of a mount that contains a directory, or "".
func mountAbove(given *types.ServiceConfig, dir string) string {
	var targets []string
	for _, v := range given.Volumes {
		targets = append(targets, v.Target)
	}
	for _, tmpfs := range given.Tmpfs {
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
