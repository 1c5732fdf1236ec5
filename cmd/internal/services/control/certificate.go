package control

import (
	"context"
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The secrets that routes take their certificates from.

// uncertified warns of the first route to which a secret's new content is of no use. That is no refusal, since a chain and its key are
// replaced one after the other, and the name keeps its certificate meanwhile.
func (c Contents) uncertified(ctx context.Context, secret string, content []byte, services []*object.Service) []string {
	for _, s := range services {
		for _, r := range routing.Of(s.Spec) {
			if c.certifies == nil || !slices.Contains(r.Secrets(), secret) {
				continue
			}

			files, source := [][]byte{content}, secret
			for _, name := range slices.DeleteFunc(r.Secrets(), func(name string) bool { return name == secret }) {
				files, source = append(files, contentOf(ctx, c.records, c.sealer, name)), secret+" together with "+name
			}
			if err := c.certifies(r.Host, files...); err != nil {
				return []string{fmt.Sprintf("%s gets no new certificate from %s: %v", r.Host, source, err)}
			}
		}
	}
	return nil
}

// contentOf returns a secret's, or nothing if it cannot be read.
func contentOf(ctx context.Context, r records, sealer Sealer, secret string) (content []byte) {
	if s, err := secretKind.one(ctx, r, secret); err == nil {
		content, _ = sealer.Open(s.Sealed)
	}
	return content
}
