package store

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
)

// Carry encodes the struct v and carries over the JSON fields of old that v's type lacks. An older release must not
// drop what a newer one has written. Records with a single writer do not need it.
func Carry(old []byte, v any) ([]byte, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", v, err)
	}

	was, now := map[string]json.RawMessage{}, map[string]json.RawMessage{}
	if len(old) == 0 || json.Unmarshal(old, &was) != nil || json.Unmarshal(b, &now) != nil {
		return b, nil
	}

	t := reflect.TypeOf(v)
	for i := range t.NumField() {
		name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ",")
		delete(was, name)
	}

	if len(was) == 0 {
		return b, nil
	}

	for name, value := range was {
		now[name] = value
	}
	return json.Marshal(now)
}
