package input

import (
	"strings"

	"github.com/distribution/reference"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// JoinTag builds a reference from a name and a tag or digest.
func JoinTag(name, tag string) (string, error) {
	ref := name
	switch {
	case strings.Contains(tag, ":"):
		ref += "@" + tag
	case tag != "":
		ref += ":" + tag
	}
	if _, err := reference.ParseNormalizedNamed(ref); err != nil {
		return "", apierror.Invalid("invalid reference format: %s: %v", Quote(ref), err)
	}
	return ref, nil
}
