package config

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/minictl/minictl/netdriver/ipam"
)

// pools is the value of --default-address-pool: base=PREFIX,size=BITS, as dockerd's.
type pools struct{ to *[]ipam.Block }

// Type implements pflag.Value.
func (pools) Type() string { return "pools" }

// String implements pflag.Value.
func (p pools) String() string {
	if p.to == nil {
		return ""
	}
	return strings.Join(p.GetSlice(), " ")
}

// GetSlice returns the pools in the syntax of Set.
func (p pools) GetSlice() (out []string) {
	for _, b := range *p.to {
		out = append(out, fmt.Sprintf("base=%s,size=%d", b.Base, b.Size))
	}
	return out
}

// Set adds a pool.
func (p pools) Set(text string) error {
	var b ipam.Block
	for field := range strings.SplitSeq(text, ",") {
		key, value, _ := strings.Cut(strings.TrimSpace(field), "=")
		var err error
		switch key {
		case "base":
			b.Base, err = netip.ParsePrefix(value)
		case "size":
			b.Size, err = strconv.Atoi(value)
		default:
			err = fmt.Errorf("%q is neither base nor size", key)
		}
		if err != nil {
			return fmt.Errorf("invalid pool %q: want base=10.10.0.0/16,size=24: %w", text, err)
		}
	}

	if err := b.Check(); err != nil {
		return err
	}

	b.Base = b.Base.Masked()
	for _, o := range *p.to {
		if o.Base.Overlaps(b.Base) {
			return fmt.Errorf("base pools %s and %s overlap", o.Base, b.Base)
		}
	}

	*p.to = append(*p.to, b)
	return nil
}

// setJSON parses dockerd's list of objects with base and size.
func (p pools) setJSON(value json.RawMessage) error {
	var list []struct {
		Base string `json:"base"`
		Size int    `json:"size"`
	}
	if err := decodeStrict(value, &list, `a list of objects such as {"base": "10.10.0.0/16", "size": 24}`); err != nil {
		return err
	}
	for _, b := range list {
		if err := p.Set(fmt.Sprintf("base=%s,size=%d", b.Base, b.Size)); err != nil {
			return err
		}
	}
	return nil
}
