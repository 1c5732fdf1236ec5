package migrate

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// decodeStackSites converts the two fields of a stack's site that were URL queries. Stacks, releases and rollbacks each have a site.
func decodeStackSites(ctx context.Context, c Cluster) error {
	for _, prefix := range []string{"stack/", "stack-release/"} {
		if err := editTrees(ctx, c.Store, prefix, decodeSite); err != nil {
			return err
		}
	}
	return editTrees(ctx, c.Store, "stack-course/", func(plan jsonTree) { decodeSite(plan.at("Back", "Site")) })
}

func decodeSite(site jsonTree) {
	mounts := jsonTree{}
	for path, values := range takeQuery(site, "Mounts") {
		state, isReadOnly := strings.CutSuffix(values[0], ",ro")
		mounts[path] = jsonTree{"State": state, "ReadOnly": isReadOnly}
		site["RelativeMounts"] = mounts
	}

	var variables api.EnvFileVariables
	unstored := takeQuery(site, "Unstored")
	for _, service := range slices.Sorted(maps.Keys(unstored)) {
		variables.Add(service, strings.Fields(unstored.Get(service)))
		site["EnvFileVariables"] = variables
	}
}

// takeQuery removes a field that holds a URL query, and returns the query without its damaged parts.
func takeQuery(record jsonTree, field string) url.Values {
	query, _ := url.ParseQuery(record.text(field))
	delete(record, field)
	return query
}
