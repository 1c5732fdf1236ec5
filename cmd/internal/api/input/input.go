// Package input parses and checks what clients send to the API: JSON bodies, query parameters, filters and image references.
// The server's routers and the declarations in api/endpoint share it. Its errors have docker's wording, and quote only the
// start of the rejected input.
package input

import (
	"strconv"
	"strings"
)

// Quote truncates and quotes client input for an error message.
func Quote(s string) string { return strconv.Quote(Clip(s)) }

// Clip truncates client input to 128 bytes.
func Clip(s string) string {
	const limit = 128
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "") + "…"
}
