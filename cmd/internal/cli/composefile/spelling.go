package composefile

import (
	"cmp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
	"github.com/minictl/minictl/cmd/internal/cli/xkeys"
)

// warnOfStrayKeys names the x- keys that seem to ask for a schedule, copies or routes, and have no effect.
func (p *Project) warnOfStrayKeys() {
	advice := map[string]string{api.KeySchedule: api.ScheduleMisplaced, xcopies.Key: xcopies.Misplaced, routing.Key: routing.Misplaced}
	used := map[string]bool{}
	check := func(at string, keys types.Extensions) {
		for key := range sorted(keys) {
			used[key] = true
			if meant := xkeys.Meant(key); meant != "" && keys[meant] == nil {
				p.Warnings = appendNew(p.Warnings, at+"."+key+": "+advice[meant])
			}
		}
	}

	for name, s := range sorted(p.model.AllServices()) {
		check("services."+name, s.Extensions)
		check("services."+name+".deploy", value(s.Deploy).Extensions)
		for _, v := range s.Volumes {
			check("services."+name+".volumes", v.Extensions)
		}
	}
	for name, v := range sorted(p.model.Volumes) {
		check("volumes."+name, v.Extensions)
	}

	for _, key := range []string{xcopies.Key, api.KeySchedule} {
		if p.model.Extensions[key] != nil && !used[key] {
			p.reportKeyAtTop(key, advice[key])
		}
	}
}

// reportKeyAtTop refuses one of minictl's keys at the top of the files, where it has no effect. With an anchor it may have another
// purpose, and gets only a warning.
func (p *Project) reportKeyAtTop(key, advice string) {
	if slices.ContainsFunc(p.files, func(f types.ConfigFile) bool { return xkeys.HasAnchor(f.Content, key) }) {
		p.Warnings = append(p.Warnings, key+": "+advice)
	} else {
		p.problems = append(p.problems, problem{[]string{key}, advice})
	}
}

// volumeTakenForDrive returns the name of the declared volume that the loader has read as a Windows drive, or "". For the loader,
// d:/data is an anonymous volume at that path, and d:/data:ro a bind mount at "ro".
func (tr *mountTranslator) volumeTakenForDrive(v types.ServiceVolumeConfig) string {
	name, _, hasColon := strings.Cut(cmp.Or(v.Source, v.Target), ":")
	_, isDeclared := tr.project.model.Volumes[name]
	if hasColon && isDeclared && !strings.HasPrefix(v.Target, "/") {
		return name
	}
	return ""
}
