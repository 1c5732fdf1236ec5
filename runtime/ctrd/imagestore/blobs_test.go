package imagestore

import (
	"testing"

	"github.com/containerd/errdefs"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// A manifest's declared size is not allocated unchecked.
func TestReadJSONIsBounded(t *testing.T) {
	var v any
	err := readJSON(t.Context(), nil, ocispec.Descriptor{Size: 1 << 40}, &v)
	if !errdefs.IsInvalidArgument(err) {
		t.Error(err)
	}
}
