// Package sparse compares values as docker's API does, to which an empty object or list is the same as none.
package sparse

import (
	"encoding/json"
	"reflect"
)

// Equal reports whether two values differ only in their empty parts.
func Equal[T any](a, b T) bool { return reflect.DeepEqual(a, b) || JSON(a) == JSON(b) }

// JSON returns a value without its empty parts, or "" if nothing else is left. The value must have a JSON form.
func JSON(value any) string {
	var tree any
	text, _ := json.Marshal(value)
	_ = json.Unmarshal(text, &tree)
	if tree = strip(tree); tree == nil || tree == "" {
		return ""
	}

	text, _ = json.Marshal(tree)
	return string(text)
}

// strip returns a decoded value without its empty objects and lists, or nil if nothing else is left.
func strip(tree any) any {
	switch v := tree.(type) {
	case map[string]any:
		for key, value := range v {
			if v[key] = strip(value); v[key] == nil {
				delete(v, key)
			}
		}
		if len(v) == 0 {
			return nil
		}
	case []any:
		for i := range v {
			v[i] = strip(v[i])
		}
		if len(v) == 0 {
			return nil
		}
	}
	return tree
}
