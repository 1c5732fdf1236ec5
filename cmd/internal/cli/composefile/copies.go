package composefile

import (
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// readCopies reads the volumes' x-copies.
func (p *Project) readCopies() {
	mounted := map[string]bool{}
	for name, s := range sorted(p.model.Services) {
		p.refuseStrayCopies(s.Extensions, "services", name)
		for _, v := range s.Volumes {
			value, has := v.Extensions[xcopies.Key]
			hasEffect := has && (v.Type == types.VolumeTypeBind || xcopies.IsOff(value))
			if !hasEffect {
				p.refuseStrayCopies(v.Extensions, "services", name, "volumes")
			}
			mounted[v.Source] = true
		}
	}

	for key, v := range sorted(p.model.Volumes) {
		value, has := v.Extensions[xcopies.Key]
		if !has {
			p.refuseStrayCopies(v.Extensions, "volumes", key)
			continue
		}
		if xcopies.IsOff(value) {
			continue
		}

		wish, problems := xcopies.Read(xcopies.Volume{Name: v.Name, Type: v.DriverOpts["type"], Unused: !mounted[key], Value: value})
		for _, wrong := range problems {
			p.problems = append(p.problems, problem{slices.Concat([]string{"volumes", key}, wrong.Path), wrong.Text})
		}
		p.Copies = append(p.Copies, wish)
	}
}

// refuseStrayCopies refuses the keys that seem to ask for copies, and do not.
func (p *Project) refuseStrayCopies(keys types.Extensions, at ...string) {
	for key := range sorted(keys) {
		if xcopies.Resembles(key) {
			p.problems = append(p.problems, problem{append(slices.Clip(at), key), xcopies.Misplaced})
		}
	}
}

// excludeFromBackups lists the mounts with x-copies: false in a label of the service. A change of that label restarts no replica.
func (tr *mountTranslator) excludeFromBackups() {
	for _, v := range tr.given.Volumes {
		isVolumeOff := v.Type == types.VolumeTypeVolume && xcopies.IsOff(tr.project.model.Volumes[v.Source].Extensions[xcopies.Key])
		if !isVolumeOff && !xcopies.IsOff(v.Extensions[xcopies.Key]) {
			continue
		}
		excluded := tr.spec.Labels[api.LabelBackupExclude] + "," + path.Join("/", v.Target)
		tr.spec.Labels[api.LabelBackupExclude] = strings.TrimPrefix(excluded, ",")
	}
}
