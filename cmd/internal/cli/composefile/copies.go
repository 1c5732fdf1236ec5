package composefile

import (
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// readCopies reads the volumes' x-copies.
func (p *Project) readCopies() {
	mounted := map[string]bool{}
	for name, s := range sorted(p.model.Services) {
		p.warnOfCopies("services."+name, s.Extensions)
		for _, v := range s.Volumes {
			if _, has := v.Extensions[xcopies.Key]; !has || v.Type != types.VolumeTypeBind {
				p.warnOfCopies("services."+name+".volumes", v.Extensions)
			}
			mounted[v.Source] = true
		}
	}

	for key, v := range sorted(p.model.Volumes) {
		value, has := v.Extensions[xcopies.Key]
		if !has {
			p.warnOfCopies("volumes."+key, v.Extensions)
			continue
		}

		wish, problems := xcopies.Read(xcopies.Volume{Name: v.Name, Type: v.DriverOpts["type"], Unused: !mounted[key], Value: value})
		for _, wrong := range problems {
			p.problems = append(p.problems, problem{slices.Concat([]string{"volumes", key}, wrong.Path), wrong.Text})
		}
		p.Copies = append(p.Copies, wish)
	}
}

// warnOfCopies names the keys that seem to ask for copies, and do not.
func (p *Project) warnOfCopies(at string, keys types.Extensions) {
	for key := range sorted(keys) {
		if xcopies.Resembles(key) {
			p.Warnings = appendNew(p.Warnings, at+"."+key+": "+xcopies.Misplaced)
		}
	}
}
