package sandbox

import (
	"net/netip"
	"strings"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// aliasPrefix starts the alias of each of our ports. The endpoint's ID and addresses follow, so that a restarted daemon
// can read them back from the kernel.
const aliasPrefix = "minictl endpoint "

// Alias returns the link alias that marks a device as the endpoint's. It goes on the bridge port or, if there is none,
// on the interface in the sandbox.
func Alias(e netdriver.Endpoint) string {
	text := aliasPrefix + string(e.ID)
	for _, p := range e.Addresses() {
		text += " " + p.Addr().String()
	}
	return text
}

// parseAlias is the inverse of Alias. ok is false for a link that is not ours.
func parseAlias(s string) (id netdriver.EndpointID, addrs []netip.Addr, ok bool) {
	rest, ok := strings.CutPrefix(s, aliasPrefix)
	if !ok {
		return "", nil, false
	}
	name, texts, _ := strings.Cut(rest, " ")
	for text := range strings.FieldsSeq(texts) {
		if a, err := netip.ParseAddr(text); err == nil {
			addrs = append(addrs, a)
		}
	}
	return netdriver.EndpointID(name), addrs, name != ""
}

// BelongsTo reports whether a device has the endpoint's alias.
func BelongsTo(l nl.Link, id netdriver.EndpointID) bool {
	owner, _, ok := parseAlias(l.Alias)
	return ok && owner == id
}
