// Package blankvar decides where a compose or stack file must not take an unset variable for an empty one.
package blankvar

import (
	"regexp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// assignment matches the start of KEY=VALUE, or of --flag=VALUE.
var assignment = regexp.MustCompile(`^([\w.-]+)=`)

// Harm says what goes wrong if the variable name is empty, or returns "". text is the value of key, such as services.web.ports, or an
// item of it. use is the part of text that stands for the variable.
func Harm(key []string, text, name, use string) string {
	if len(key) < 3 { // a section, an object, and its key
		return ""
	}
	section, below := key[0], key[2:]

	switch {
	case below[0] == "ports":
		return "the port would open on another address or number"
	case slices.Contains(below, "volumes"), section == "volumes" && below[0] != "labels":
		return "the data would be in another place"
	case below[0] == "user":
		return "the service could run as root"
	case below[0] == "x-routes":
		return "the route would have another address, or let others in"
	case IsSecret(key, text, name, use):
		return "a secret would be empty"
	}
	return ""
}

// IsCommand reports whether the items of a key's list are the words of a command line. Harm needs them joined, to see a flag's value.
func IsCommand(key []string) bool {
	return len(key) > 0 && slices.Contains([]string{"command", "entrypoint"}, key[len(key)-1])
}

// IsSecret reports whether a variable looks like a secret: by its name, by what it is assigned to, or as part of a URL's password.
func IsSecret(key []string, text, name, use string) bool {
	assignedTo := key[len(key)-1]
	if match := assignment.FindStringSubmatch(text); match != nil {
		assignedTo = match[1]
	}
	if match := regexp.MustCompile(`(?:^|\s)(--?[\w.-]+)(?:=|\s+)['"]?` + regexp.QuoteMeta(use)).FindStringSubmatch(text); match != nil {
		assignedTo = match[1]
	}
	assignedTo = strings.ReplaceAll(assignedTo, "-", "_")
	isPasswordOfURL := regexp.MustCompile(`://[^/@]*:[^/@\s]*` + regexp.QuoteMeta(use) + `[^/@\s]*@`).MatchString(text)
	return api.LooksSecret(name, "") || api.LooksSecret(assignedTo, "") || isPasswordOfURL
}
