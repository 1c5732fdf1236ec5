package variables

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

type reverser struct{}

func (reverser) Seal(plain []byte) ([]byte, error) {
	sealed := slices.Clone(plain)
	slices.Reverse(sealed)
	return sealed, nil
}

func (r reverser) Open(sealed []byte) ([]byte, error) { return r.Seal(sealed) }

func TestOnlyChangedVariablesGetANewAuthor(t *testing.T) {
	first, _, _ := Apply(nil, api.VariablesUpdate{Set: map[string]string{"A": "tulip", "B": "2", "C": "3"}}, "ana", time.Time{})
	update := api.VariablesUpdate{Set: map[string]string{"A": "tulip", "B": "two", "D": ""}, Remove: []string{"C"}}
	next, result, err := Apply(first, update, "ben", time.Time{})
	if err != nil || strings.Join(result.Signed(), " ") != "+D ~B -C" || next[0].Author != "ana" || next[1].Author != "ben" {
		t.Fatalf("%+v, %+v, %v", next, result, err)
	}

	record, _ := Seal(reverser{}, "shop", next)
	stored, _ := json.Marshal(record)
	if opened, err := record.Open(reverser{}); err != nil || !slices.Equal(opened, next) || bytes.Contains(stored, []byte("tulip")) {
		t.Errorf("%s opens as %+v: %v", stored, opened, err)
	}
}

func TestRefusedUpdates(t *testing.T) {
	many := func(count, size int) map[string]string {
		set := map[string]string{}
		for i := range count {
			set["V"+strconv.Itoa(i)] = strings.Repeat("x", size)
		}
		return set
	}
	for name, update := range map[string]api.VariablesUpdate{
		"too many":         {Set: many(api.MaxVariables+1, 1)},
		"too long":         {Set: many(1, api.MaxVariableValue+1)},
		"too large in all": {Set: many(5, api.MaxVariableValue)},
		"no name":          {Set: map[string]string{"": "1"}},
		"the stack's name": {Set: map[string]string{"COMPOSE_PROJECT_NAME": "x"}},
		"a typo":           {Remove: []string{"A"}},
	} {
		if _, _, err := Apply(nil, update, "ana", time.Time{}); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}
