package endpoint

import (
	"encoding/json"
	"strconv"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/api/input"
)

// firstValue returns the value that counts if a parameter is repeated, or "" if the parameter is absent.
func firstValue(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}

// stringParam is a string that the client sends even if it is empty.
func stringParam(name string, value *string) api.Param {
	return api.Param{
		Name:   name,
		Encode: func() []string { return []string{*value} },
		Decode: func(values []string) error {
			*value = firstValue(values)
			return nil
		},
	}
}

// optionalStringParam is a string that the client leaves out if it is empty.
func optionalStringParam(name string, value *string) api.Param {
	param := stringParam(name, value)
	param.Encode = func() []string {
		if *value == "" {
			return nil
		}
		return []string{*value}
	}
	return param
}

// requiredStringParam is a string that the server refuses with message if it is empty.
func requiredStringParam(name string, value *string, message string) api.Param {
	return afterDecode(stringParam(name, value), func() error {
		if *value == "" {
			return apierror.Invalid("%s", message)
		}
		return nil
	})
}

// listParam is repeated for each element of list.
func listParam(name string, list *[]string) api.Param {
	return api.Param{
		Name:   name,
		Encode: func() []string { return *list },
		Decode: func(values []string) error {
			*list = values
			return nil
		},
	}
}

// boolParam is a boolean that the client sends as true or false.
func boolParam(name string, value *bool) api.Param {
	return api.Param{
		Name:   name,
		Encode: func() []string { return []string{strconv.FormatBool(*value)} },
		Decode: func(values []string) error {
			*value = input.IsTrue(firstValue(values))
			return nil
		},
	}
}

// optionalBoolParam is a boolean for which false means more than leaving it out.
func optionalBoolParam(name string, value **bool) api.Param {
	return api.Param{
		Name: name,
		Encode: func() []string {
			if *value == nil {
				return nil
			}
			return []string{strconv.FormatBool(**value)}
		},
		Decode: func(values []string) error {
			if text := firstValue(values); text != "" {
				*value = new(input.IsTrue(text))
			}
			return nil
		},
	}
}

// flagParam is a boolean that the client sends as 1, or leaves out.
func flagParam(name string, value *bool) api.Param {
	param := boolParam(name, value)
	param.Encode = func() []string {
		if !*value {
			return nil
		}
		return []string{"1"}
	}
	return param
}

// optionalIntParam is a number that is nil if the parameter is absent or empty.
func optionalIntParam(name string, value **int) api.Param {
	return api.Param{
		Name: name,
		Encode: func() []string {
			if *value == nil {
				return nil
			}
			return []string{strconv.Itoa(**value)}
		},
		Decode: func(values []string) error {
			text := firstValue(values)
			if text == "" {
				return nil
			}
			number, err := strconv.Atoi(text)
			if err != nil {
				return apierror.Invalid("invalid %s %s: want a number", name, input.Quote(text))
			}
			*value = &number
			return nil
		},
	}
}

// optionalTimeParam is a time that is zero only if the parameter is absent.
func optionalTimeParam(name string, value *time.Time) api.Param {
	return api.Param{
		Name: name,
		Encode: func() []string {
			if value.IsZero() {
				return nil
			}
			return []string{value.Format(time.RFC3339)}
		},
		Decode: func(values []string) error {
			if len(values) == 0 {
				return nil
			}
			parsed, err := filters.Time(values[0])
			if err != nil {
				return err
			}
			// "" and "0" parse as the zero time. A request to remove one copy of a volume would then remove all copies.
			if parsed.IsZero() {
				return apierror.Invalid("invalid time %s: want Unix seconds or RFC 3339", input.Quote(values[0]))
			}
			*value = parsed
			return nil
		},
	}
}

// mapParam is a JSON object of strings.
func mapParam(name string, value *map[string]string) api.Param {
	return api.Param{
		Name: name,
		Encode: func() []string {
			text, _ := json.Marshal(*value) // strings always encode
			return []string{string(text)}
		},
		Decode: func(values []string) error {
			text := firstValue(values)
			if text == "" {
				return nil
			}
			if err := json.Unmarshal([]byte(text), value); err != nil {
				return apierror.Invalid("invalid %s: %v", name, err)
			}
			return nil
		},
	}
}

// FiltersQuery is the query of a route that takes Docker's filters. Docker's own routes use it too.
func FiltersQuery(set *api.Filters) []api.Param {
	return []api.Param{{
		Name: "filters",
		Encode: func() []string {
			if len(*set) == 0 {
				return nil
			}
			text, _ := json.Marshal(*set) // strings always encode
			return []string{string(text)}
		},
		Decode: func(values []string) (err error) {
			*set, err = input.Filters(firstValue(values))
			return err
		},
	}}
}

// afterDecode returns param with a step that validates or normalizes the variable once the server has set it.
func afterDecode(param api.Param, step func() error) api.Param {
	decode := param.Decode
	param.Decode = func(values []string) error {
		if err := decode(values); err != nil {
			return err
		}
		return step()
	}
	return param
}
