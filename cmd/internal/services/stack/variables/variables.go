// Package variables is the stored form of a stack's .env, and the rules for changing it. It does no I/O.
package variables

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Sealer encrypts with the keys that only managers have.
type Sealer interface {
	Seal(plain []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// Record is the value of object.KeyVariables. The zero Record has no variables.
type Record struct {
	Name      string         // of the stack
	Variables []api.Variable // without their values, so that a list needs no key
	// Sealed holds the values as a JSON object. They are in base64, so that no escapes let the record outgrow a transaction.
	Sealed []byte
}

// Open returns the variables with their values.
func (r Record) Open(sealer Sealer) ([]api.Variable, error) {
	if len(r.Variables) == 0 {
		return nil, nil
	}

	var values map[string][]byte
	plain, err := sealer.Open(r.Sealed)
	if err == nil {
		err = json.Unmarshal(plain, &values)
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt the variables of %s: %w\nTo store them anew, first run:\n    minictl env rm --all -p %[1]s", r.Name, err)
	}

	opened := slices.Clone(r.Variables)
	for i, variable := range opened {
		opened[i].Value = string(values[variable.Name])
	}
	return opened, nil
}

// Seal returns the record for a stack's variables.
func Seal(sealer Sealer, stack string, all []api.Variable) (Record, error) {
	record := Record{Name: stack}
	values := map[string][]byte{}
	for _, variable := range all {
		values[variable.Name] = []byte(variable.Value)
		variable.Value = ""
		record.Variables = append(record.Variables, variable)
	}

	plain, err := json.Marshal(values)
	if err != nil {
		return Record{}, err
	}
	record.Sealed, err = sealer.Seal(plain)
	return record, err
}

// Apply returns the variables after an update, sorted by name. A variable that keeps its value also keeps its author and time.
func Apply(present []api.Variable, update api.VariablesUpdate, author string, now time.Time) ([]api.Variable, api.VariablesResult, error) {
	byName := map[string]api.Variable{}
	for _, variable := range present {
		byName[variable.Name] = variable
	}

	var result api.VariablesResult
	result.Removed = slices.Compact(slices.Sorted(slices.Values(update.Remove)))
	if update.RemoveAll {
		result.Removed = slices.Sorted(maps.Keys(byName))
	}
	for _, name := range result.Removed {
		if _, exists := byName[name]; !exists {
			return nil, result, apierror.Invalid("there is no stored variable %.80q, so nothing was removed: see minictl env ls", name)
		}
		delete(byName, name)
	}

	for _, name := range slices.Sorted(maps.Keys(update.Set)) {
		value := update.Set[name]
		if err := check(name, value); err != nil {
			return nil, result, err
		}
		old, exists := byName[name]
		switch {
		case !exists:
			result.Added = append(result.Added, name)
		case old.Value != value:
			result.Changed = append(result.Changed, name)
		default:
			continue
		}
		byName[name] = api.Variable{Name: name, Value: value, Updated: now, Author: author}
	}

	next := slices.SortedFunc(maps.Values(byName), func(a, b api.Variable) int { return strings.Compare(a.Name, b.Name) })
	return next, result, checkTotal(next)
}

// validName matches the names that a .env can have, in ASCII.
var validName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.\[\]-]*$`)

func check(name, value string) error {
	switch {
	case len(name) > api.MaxVariableName || !validName.MatchString(name):
		return apierror.Invalid("invalid variable name %.40q: want at most %d letters, digits, _, . and -", name, api.MaxVariableName)
	case api.ChoosesProject(name):
		return apierror.Invalid("%s cannot be stored, because it is needed to find the stack: keep it in .env", name)
	case len(value) > api.MaxVariableValue:
		return apierror.Invalid("the value of %s is larger than %d KiB: make it a secret with minictl secret create", name, api.MaxVariableValue>>10)
	case strings.Contains(value, "\x00"):
		return apierror.Invalid("the value of %s has a NUL character, which no variable can hold: encode it with base64", name)
	}
	return nil
}

func checkTotal(all []api.Variable) error {
	size := 0
	for _, variable := range all {
		size += len(variable.Name) + len(variable.Value)
	}
	if len(all) > api.MaxVariables || size > api.MaxVariablesSize {
		return apierror.Invalid("a stack stores at most %d variables of %d KiB in all, and these would be %d of %d KiB: remove some with minictl env rm",
			api.MaxVariables, api.MaxVariablesSize>>10, len(all), size>>10)
	}
	return nil
}
