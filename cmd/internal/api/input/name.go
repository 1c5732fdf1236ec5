package input

import (
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/container"
)

// nameChars is how docker writes the rule in its messages.
const nameChars = "[a-zA-Z0-9][a-zA-Z0-9_.-]"

// CheckContainerName applies docker's rule. It allows a leading slash, because inspect returns names with one.
func CheckContainerName(name string) error {
	if container.ValidName(strings.TrimPrefix(name, "/")) {
		return nil
	}
	return apierror.Invalid("Invalid container name (%s), only %s are allowed", Clip(name), nameChars)
}

// maxName limits a network's name, in bytes. Docker has no limit, but here names are replicated and appear in DNS.
const maxName = 255

// CheckNetworkName rejects names that could not be typed again. Docker rejects only the empty name.
func CheckNetworkName(name string) error {
	if strings.TrimSpace(name) == "" {
		return apierror.Invalid("invalid name: name is empty")
	}
	if len(name) > maxName {
		return apierror.Invalid("invalid name %s: longer than %d bytes", Quote(name), maxName)
	}
	for _, r := range name {
		if r < ' ' || r == 0x7f || r == '/' || r == '\uFFFD' {
			return apierror.Invalid("invalid name %s: control characters and slashes are not allowed", Quote(name))
		}
	}
	return nil
}
