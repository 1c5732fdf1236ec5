package stack

import (
	"encoding/json"
	"fmt"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// A deploy stores its release, its steps and their rollback in one transaction, whose size is limited. The limits of a release leave
// room for all three, so a release that is accepted can also be replaced and rolled back.

const shrinkAdvice = "move large values into secrets or configs, give each service only the variables that it needs, or split the project"

// checkReleaseSize refuses a release that exceeds one of the limits.
func checkReleaseSize(stack string, release *api.ReleaseSpec) error {
	encoded, _ := json.Marshal(release.Services) // API types always encode
	if len(encoded) <= api.MaxPackedRelease {    // the lowest of the limits
		return nil
	}
	tooLarge := func(what string, size, limit int) error {
		return apierror.Invalid("cannot deploy %s: %s %d KiB, and the limit is %d KiB: %s", stack, what, (size+1023)>>10, limit>>10, shrinkAdvice)
	}

	if len(encoded) > api.MaxRelease {
		return tooLarge("its services' settings take", len(encoded), api.MaxRelease)
	}
	for _, service := range release.Services {
		stored, _ := json.Marshal(planning.ServiceFromSpec(service.Spec)) // this form has ranges of ports
		if len(stored) > api.MaxReleaseService {
			return tooLarge(fmt.Sprintf("the settings of %s take", service.Spec.Name), len(stored), api.MaxReleaseService)
		}
	}
	if size := len(object.Compress(encoded)); size > api.MaxPackedRelease {
		return tooLarge("even when compressed, its services' settings take", size, api.MaxPackedRelease)
	}
	return nil
}

// saveTxnWithinLimit is h.SaveTxn. It leaves out the source of the rollout's release if the transaction would be too large with it.
func saveTxnWithinLimit(h *records.History) (store.Txn, error) {
	const limit = store.MaxTxn - 64<<10 // the rest is for the journal and the other small writes of a deploy

	txn, err := h.SaveTxn()
	release := h.Specs[h.Rollout.Release]
	if err == nil && sizeOf(txn) > limit && release != nil && release.Files.Sealed != nil {
		without := *release
		without.Files = api.SealedSource{WhyMissing: "the release with them would be larger than the cluster's store allows"}
		h.SetSpec(h.Rollout.Release, &without)
		txn, err = h.SaveTxn()
	}

	if size := sizeOf(txn); err == nil && size > limit {
		err = apierror.Invalid("cannot deploy %s: the release and its plan take %d KiB in the cluster's store, and the limit is %d KiB: "+
			"deploy some of its services first, or %s", h.Name, (size+1023)>>10, limit>>10, shrinkAdvice)
	}
	return txn, err
}

func sizeOf(txn store.Txn) (size int) {
	for _, op := range txn.Then {
		size += len(op.Key) + len(op.Value)
	}
	return size
}
