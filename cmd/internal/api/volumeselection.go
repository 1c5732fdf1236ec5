package api

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/volume"
)

// VolumeSelection says which volumes, on any host, are those of some of a stack's services.
type VolumeSelection struct {
	Stack    string
	Names    []string `json:",omitempty"` // mounted or declared as the stack's own
	PerSlot  []string `json:",omitempty"` // anonymous volumes, without their slot
	Labelled bool     `json:",omitempty"` // whatever has the stack's label counts too, as it does once the services are gone
	External []string `json:",omitempty"`
	Declared []string `json:",omitempty"` // all volumes of the compose files
	// SparesCompose leaves out the volumes that docker compose has made.
	SparesCompose bool `json:",omitempty"`

	// Only limits a removal. The other volumes stay, with a warning.
	Only *VolumeSelection `json:",omitempty"`
}

// Covers reports whether a volume is one of the selected.
func (s VolumeSelection) Covers(v volume.Volume) bool {
	base, hasSlot := strings.CutSuffix(strings.TrimRight(v.Name, "0123456789"), ".")
	isPerReplica := hasSlot && slices.Contains(s.PerSlot, base)
	switch stack := v.Labels[LabelStack]; {
	case slices.Contains(s.External, v.Name), s.SparesCompose && stack == "" && v.Labels[LabelComposeProject] != "":
		return false
	case stack == "": // docker compose or an import has made it
		return slices.Contains(s.Names, v.Name) || s.Labelled && StandsForPath(s.Stack, v.Name)
	default:
		return stack == s.Stack && (s.Labelled || isPerReplica || slices.Contains(s.Names, v.Name))
	}
}

// WhyItStays says why a removal spares a volume that the selection covers. It returns "" if the volume goes.
func (s VolumeSelection) WhyItStays(v volume.Volume) string {
	switch {
	case StandsForPath(s.Stack, v.Name) && !slices.Contains(s.Declared, v.Name): // docker compose never removes a path
		return "it stands for a path of the project's folder"
	case s.Only != nil && !s.Only.Covers(v):
		return "no active service of the files has it"
	}
	return ""
}
