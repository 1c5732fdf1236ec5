package migrate

import (
	"context"
	"strings"
)

// decodeBaselines converts the routes that answered before a change. Before protocol 8 they were a list of texts, such as
// "good example.com", with an entry for each grade that a route had reached.
func decodeBaselines(ctx context.Context, c Cluster) error {
	for _, kind := range []struct{ prefix, oldField, newField string }{
		{"service/", "baseline", "routeAnswers"},
		{"replacement/", "Baseline", "RouteAnswers"},
		{"stack-course/", "Baseline", "RouteAnswers"},
	} {
		err := editTrees(ctx, c.Store, kind.prefix, func(record jsonTree) {
			if entries, isList := record[kind.oldField].([]any); isList {
				record[kind.newField] = routeAnswers(entries)
				delete(record, kind.oldField)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

type routeAnswer struct {
	Grade  int
	Served bool `json:",omitempty"`
}

func routeAnswers(entries []any) map[string]routeAnswer {
	grades := map[string]int{"busy": 1, "": 2, "answered": 3, "good": 4}
	answers := map[string]routeAnswer{}
	for _, entry := range entries {
		text, _ := entry.(string)
		prefix, route, hasPrefix := strings.Cut(text, " ")
		if !hasPrefix {
			prefix, route = "", text
		}

		answer := answers[route]
		answer.Grade = max(answer.Grade, grades[prefix])
		answer.Served = answer.Served || prefix == "served"
		answers[route] = answer
	}
	return answers
}
