package manifest

import (
	"encoding/json"
	"maps"

	"github.com/opencontainers/go-digest"
)

// These labels, of a volume or of a mount that creates it, are a manifest's form in Docker's API.
const (
	labelBind     = "io.minictl.bind"
	labelFilling  = "io.minictl.deploy.filling"
	labelAccess   = "io.minictl.deploy.files.access"
	labelUnowned  = "io.minictl.deploy.files.unowned"
	labelDeployed = "io.minictl.deploy.files"
	labelOriginal = "io.minictl.deploy.files.original"
	labelRestore  = "io.minictl.deploy.files.restore"
)

// FromLabels reads a manifest from its form in the API. A damaged label counts as missing.
func FromLabels(labels map[string]string) Manifest {
	m := Manifest{
		Bind:      Bind(labels[labelBind]),
		IsUnowned: labels[labelUnowned] != "",
		Deployed:  digest.Digest(labels[labelDeployed]),
		Original:  digest.Digest(labels[labelOriginal]),
		RestoreID: labels[labelRestore],
	}
	_ = json.Unmarshal([]byte(labels[labelFilling]), &m.Filling)
	_ = json.Unmarshal([]byte(labels[labelAccess]), &m.Access)
	return m
}

// Labels returns a copy of a volume's labels, with m in place of any manifest that they have.
func (m Manifest) Labels(present map[string]string) map[string]string {
	if present == nil && m.IsZero() {
		return nil // docker's API tells null from an empty object
	}

	labels := map[string]string{}
	maps.Copy(labels, present)
	set := func(key, value string, isSet bool) {
		delete(labels, key)
		if isSet {
			labels[key] = value
		}
	}

	filling, _ := json.Marshal(m.Filling) // both hold only strings and numbers
	access, _ := json.Marshal(m.Access)
	set(labelBind, string(m.Bind), m.Bind != "")
	set(labelFilling, string(filling), m.Filling != nil)
	set(labelAccess, string(access), m.Access != nil)
	set(labelUnowned, "true", m.IsUnowned)
	set(labelDeployed, m.Deployed.String(), m.Deployed != "")
	set(labelOriginal, m.Original.String(), m.Original != "")
	set(labelRestore, m.RestoreID, m.RestoreID != "")
	return labels
}
