package input

import (
	"encoding/json"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Filters reads the filters parameter in both its forms: {"label":{"a=b":true}}, and the list form
// {"label":["a=b"]} that docker-py and old clients send. In the first the value's presence counts, not its boolean.
func Filters(s string) (api.Filters, error) {
	if s == "" {
		return nil, nil
	}

	var terms map[string]json.RawMessage
	if err := json.Unmarshal([]byte(s), &terms); err != nil {
		return nil, apierror.Invalid("invalid filter: %s", Clip(err.Error()))
	}

	f := make(api.Filters, len(terms))
	for term, raw := range terms {
		values := map[string]bool{}
		if err := json.Unmarshal(raw, &values); err != nil {
			var list []string
			if json.Unmarshal(raw, &list) != nil {
				return nil, apierror.Invalid("invalid filter %s: %s", Quote(term), Clip(err.Error()))
			}
			values = make(map[string]bool, len(list))
			for _, v := range list {
				values[v] = true
			}
		}

		f[term] = make(map[string]bool, len(values))
		for v := range values {
			f[term][v] = true
		}
	}
	return f, nil
}
