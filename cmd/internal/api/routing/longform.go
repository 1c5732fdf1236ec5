package routing

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/minictl/minictl/cmd/internal/api"
)

var errNoRoute = errors.New("a route is one word, such as shop.example.com:8000: " +
	"write no space after its colon, and quote one with [ or *. Its long form is {name: shop.example.com, port: 8000}")

// shortForm translates a route's long form, a decoded YAML mapping, into the route's text. Both forms thus have one parser.
func shortForm(fields map[string]any) (string, error) {
	name, err := word(fields["name"])
	if fields["name"] == nil && len(fields) > 1 {
		return "", errors.New("a route needs the key name, as in {name: shop.example.com, port: 8000}")
	}
	if err != nil {
		return "", errNoRoute
	}

	parts := []string{name}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		var values []string
		option := key
		switch {
		case key == "name":
			continue
		case key == "header" || key == "headers":
			option = "header"
			values, err = headerValues(fields[key])
		case key == "port" || slices.Contains(api.RouteOptionKeys, key):
			values, err = words(fields[key])
		case key == "path":
			err = errors.New("the path is part of the name, as in name: example.com/api")
		default:
			err = fmt.Errorf("unknown key: there are name, port, %s", strings.Join(api.RouteOptionKeys, ", "))
		}
		if err != nil {
			return "", fmt.Errorf("route %.300s: %.40s: %w", name, key, err)
		}

		for _, value := range values {
			if key == "port" {
				parts[0] += ":" + value
			} else {
				parts = append(parts, option+"="+value)
			}
		}
	}
	return strings.Join(parts, ","), nil
}

// errEmpty keeps an unset variable in auth or allow from opening a route to everybody.
var errEmpty = errors.New("the value is empty: give one, or leave the key out")

// words reads a scalar, or a list of scalars.
func words(value any) ([]string, error) {
	var texts []string
	for _, item := range asList(value) {
		text, err := word(item)
		if err != nil {
			return nil, err
		}
		texts = append(texts, text)
	}
	if len(texts) == 0 {
		return nil, errEmpty
	}
	return texts, nil
}

// word reads a scalar that can stand in a route's text.
func word(value any) (string, error) {
	text, isScalar := scalar(value)
	switch {
	case !isScalar || strings.Contains(text, ",") || strings.ContainsFunc(text, unicode.IsSpace):
		return "", errors.New("a value is one word: write several as a list")
	case text == "":
		return "", errEmpty
	}
	return text, nil
}

// headerValues reads a mapping of names to values, "Name: value", or a list of either. It returns the values for header=.
func headerValues(value any) ([]string, error) {
	errMalformed := errors.New("write names and values, as in {X-Frame-Options: DENY}")

	var values []string
	for _, item := range asList(value) {
		switch item := item.(type) {
		case string:
			values = append(values, api.EscapeRouteHeader(item))
		case map[string]any:
			for _, name := range slices.Sorted(maps.Keys(item)) {
				// In {braces}, YAML reads the text after a value's comma as a key without a value.
				if item[name] == nil {
					return nil, fmt.Errorf(`%.40q has no value: quote a value that has commas, and write "" to remove a header`, name)
				}
				text, isScalar := scalar(item[name])
				if !isScalar {
					return nil, errMalformed
				}
				values = append(values, api.EscapeRouteHeader(name+":"+text))
			}
		default:
			return nil, errMalformed
		}
	}
	return values, nil
}

func scalar(value any) (text string, isScalar bool) {
	switch value.(type) {
	case nil:
		return "", true
	case []any, map[string]any:
		return "", false
	}
	return strings.TrimSpace(fmt.Sprint(value)), true
}

func asList(value any) []any {
	if items, isList := value.([]any); isList {
		return items
	}
	return []any{value}
}
