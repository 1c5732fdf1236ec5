package stack

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// A release's spec holds the project's source. So the source is rolled back, backed up and deleted with its release.

// StackFiles returns the source of the release that a stack runs.
func (s *Stacks) StackFiles(ctx context.Context, name string) (api.StackFiles, error) {
	if err := s.CatchUp(ctx, "read the files of "+name); err != nil {
		return api.StackFiles{}, err
	}
	h, err := s.records().LoadHistory(ctx, name)
	if err != nil {
		return api.StackFiles{}, err
	}
	state, err := s.cluster().Load(ctx, name)
	if err != nil {
		return api.StackFiles{}, err
	}

	running := h.Running()
	switch {
	case running == nil && len(state.OwnServices()) == 0:
		return api.StackFiles{}, apierror.Invalid("nothing found in stack: %s: minictl stack ls lists the stacks", name)
	case running == nil && len(h.Releases) > 0:
		return api.StackFiles{}, apierror.Conflict("no files of %s are stored, because none of its releases has succeeded", name)
	case running == nil || h.Specs[running.Number] == nil || h.Specs[running.Number].Files.IsZero():
		return api.StackFiles{}, apierror.Conflict(
			"no files of %s are stored: the next minictl deploy from the project's folder stores them, even if it changes nothing", name)
	}

	release := h.Specs[running.Number]
	if why := release.Files.WhyMissing; why != "" {
		return api.StackFiles{}, apierror.Conflict("no files of %s are stored, because %s", name, why)
	}
	source, err := openSource(s.Services.Sealer, release.Files)
	if err != nil {
		return api.StackFiles{}, fmt.Errorf("decrypt the files of %s: %w", name, err)
	}

	files := api.StackFiles{Release: running.Number, Source: *source, Services: planning.SpecsOf(release)}
	if !h.HasActiveRollout() {
		files.Changed = planning.ChangedServices(state, release)
	}
	return files, nil
}

// sealSource returns the source that a deploy's release is to store, and planning.Target.HasLooserFiles. If the source equals that of the
// running release, it returns the very same bytes, so that an unchanged deploy writes nothing.
func sealSource(sealer control.Sealer, req api.StackDeploy, h *records.History) (_ api.SealedSource, isLooser bool, _ error) {
	if req.Source == nil {
		return api.SealedSource{}, false, nil
	}

	if running := h.Running(); running != nil && h.Specs[running.Number] != nil {
		files := h.Specs[running.Number].Files
		// A source that is missing or unreadable is replaced.
		if stored, err := openSource(sealer, files); err == nil {
			if sameSource(stored, req.Source) {
				return files, false, nil
			}
			isLooser = slices.ContainsFunc(req.Source.Unapplied, func(name string) bool { return !slices.Contains(stored.Unapplied, name) })
		}
	}
	if req.DryRun { // sealing may create the cluster's key, and a dry run writes nothing
		return api.SealedSource{WhyMissing: "this is a dry run"}, isLooser, nil
	}

	packed, err := object.Pack("the project's files", req.Source)
	if err != nil {
		return api.SealedSource{}, false, err
	}
	sealed, err := sealer.Seal(packed.Value)
	if err != nil { // the release does not need its source to run
		return api.SealedSource{WhyMissing: "they could not be encrypted (" + err.Error() + "): deploy again"}, isLooser, nil
	}
	return api.SealedSource{Sealed: sealed}, isLooser, nil
}

func openSource(sealer control.Sealer, files api.SealedSource) (*api.ProjectSource, error) {
	if files.Sealed == nil {
		return nil, errdefs.ErrNotFound
	}
	packed, err := sealer.Open(files.Sealed)
	if err != nil {
		return nil, err
	}
	return object.Unpack[api.ProjectSource](packed)
}

// sameSource compares the encoded forms, in which an empty list is like none.
func sameSource(a, b *api.ProjectSource) bool {
	first, _ := json.Marshal(a) // API types always encode
	second, _ := json.Marshal(b)
	return bytes.Equal(first, second)
}
