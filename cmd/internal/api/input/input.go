// Package input parses and checks what clients send to the API: JSON bodies, filters and names. Its errors have docker's wording,
// and quote no more than the start of what they reject.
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
