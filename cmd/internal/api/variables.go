package api

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

// The limits of a stack's stored variables.
const (
	MaxVariables     = 500
	MaxVariableName  = 200
	MaxVariableValue = 64 << 10
	MaxVariablesSize = 256 << 10 // of all names and values
)

// VariablesQuery asks for a stack's stored variables.
type VariablesQuery struct {
	WithValues bool
	LastKnown  bool // the answer may be outdated, and needs no quorum
}

// StackVariables is the response of GET /cluster/stacks/NAME/variables.
type StackVariables struct {
	// Version changes with any variable. It is 0 if there are none.
	Version   uint64
	Variables []Variable // sorted by name
}

// Values returns the values by name.
func (s StackVariables) Values() map[string]string {
	values := map[string]string{}
	for _, variable := range s.Variables {
		values[variable.Name] = variable.Value
	}
	return values
}

// Variable is a line of the .env that the cluster keeps for a stack.
type Variable struct {
	Name    string
	Value   string `json:",omitempty"` // only on request
	Updated time.Time
	Author  string `json:",omitempty"`
}

// VariablesUpdate is the body of POST /cluster/stacks/NAME/variables. It is applied as a whole, or not at all.
type VariablesUpdate struct {
	Set       map[string]string `json:",omitempty"`
	Remove    []string          `json:",omitempty"`
	RemoveAll bool              `json:",omitempty"`
}

// VariablesResult is the response to a VariablesUpdate. It has the sorted names of the variables that have changed.
type VariablesResult struct {
	Added, Changed, Removed []string `json:",omitempty"`
}

// Signed returns the names, each after +, ~ or -.
func (r VariablesResult) Signed() (names []string) {
	add := func(sign string, list []string) {
		for _, name := range list {
			names = append(names, sign+name)
		}
	}
	add("+", r.Added)
	add("~", r.Changed)
	add("-", r.Removed)
	return names
}

// ChoosesProject reports whether a variable is needed to find a project's files or name, and so cannot be stored under that name.
func ChoosesProject(name string) bool {
	return slices.Contains([]string{"COMPOSE_PROJECT_NAME", "COMPOSE_FILE", "COMPOSE_ENV_FILES", "COMPOSE_PATH_SEPARATOR", "PWD"}, name)
}

var (
	namesSecret = regexp.MustCompile(`SECRET|PASSWORD|PASSWD|PASSPHRASE|CREDENTIAL|(KEYS?|TOKEN|PASS|PWD|SALT|DSN)$|_KEY_`)
	// These say where a credential is, or what it is like. A switch such as PASSWORD_REQUIRED opens as much as the password.
	describesSecret = regexp.MustCompile(
		`_(FILE|PATH|DIR|LENGTH|LEN|SIZE|PREFIX|SUFFIX|TTL|TIMEOUT|EXPIRY|EXPIRATION|LIFETIME|DAYS|ROUNDS|ALGORITHM)$`)
)

// LooksSecret guesses whether a variable holds a credential: by its name, or because it is a URL with a password.
func LooksSecret(name, value string) bool {
	name = strings.ToUpper(name)
	return (namesSecret.MatchString(name) || isURLWithPassword(value)) && !describesSecret.MatchString(name)
}

func isURLWithPassword(value string) bool {
	if !strings.Contains(value, "@") { // which is much faster to tell
		return false
	}
	address, err := url.Parse(value)
	if err != nil {
		return false
	}
	_, hasPassword := address.User.Password()
	return hasPassword
}
