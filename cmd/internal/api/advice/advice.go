// Package advice makes the commands in minictl's messages work from wherever the user is.
//
// A host words its errors as for a user who is connected to it: "remove it with minictl volume rm data". Pasted at a client that talks
// to another host, such a command would act on that other host. So each place where a message leaves its host passes it through
// [OnHost]: the API's answers to relayed requests, tasks' errors, the calls of moves and copies, and the printing of findings.
package advice

import (
	"regexp"
	"slices"
	"strings"
)

// hostCommands act on the one host that gets them, and work with --node. Commands that only work on the host itself, such as
// cluster leave and daemon, are not among them: their messages have to say where to type them.
var hostCommands = []string{
	"builder", "container", "exec", "image", "images", "info", "inspect", "kill", "load", "logs", "ps", "pull", "restart", "rm", "rmi",
	"run", "start", "stop", "system", "unpause",
	"network connect", "network create", "network disconnect", "network inspect", "network rm",
	"volume create", "volume export", "volume import", "volume inspect", "volume ls", "volume prune", "volume rm",
}

// clusterForms begin like hostCommands, but concern the whole cluster. A worker would refuse them.
var clusterForms = []string{"network create -d overlay", "network rm ingress", "volume export --copy"}

const program = "minictl "

var moveToSelf = regexp.MustCompile(`(minictl volume move \S+) self\b`)

// namesPlace matches a message that says in words where to type its command. That may be another host than the message's.
var namesPlace = regexp.MustCompile("(there with `?|there: |run on \\S+: )minictl |There, after ")

// OnHost returns a message of the named host, with --node in each command that acts on one host and names none.
func OnHost(host, message string) string {
	if host == "" || host == "self" || !strings.Contains(message, program) || namesPlace.MatchString(message) {
		return message
	}

	parts := strings.Split(message, program)
	for i := 1; i < len(parts); i++ {
		if actsOnOneHost(parts[i]) {
			parts[i] = "--node " + host + " " + parts[i]
		}
	}
	return moveToSelf.ReplaceAllStringFunc(strings.Join(parts, program), func(command string) string {
		return strings.TrimSuffix(command, "self") + host
	})
}

// actsOnOneHost reports whether a text begins with the arguments of one of hostCommands.
func actsOnOneHost(text string) bool {
	beginsText := func(command string) bool {
		rest, found := strings.CutPrefix(text, command)
		return found && (rest == "" || strings.ContainsAny(rest[:1], " \n`\"'.,;:)"))
	}
	return slices.ContainsFunc(hostCommands, beginsText) && !slices.ContainsFunc(clusterForms, beginsText)
}

// IsPortable reports whether a command line needs nothing but a client, because it is a single command with --node.
func IsPortable(line string) bool {
	return strings.HasPrefix(line, program+"--node ") && !strings.ContainsAny(line, "|&;")
}

// ErrorOnHost is OnHost for an error, which may be nil. The result wraps the error.
func ErrorOnHost(host string, err error) error {
	if err == nil {
		return nil
	}
	if text := OnHost(host, err.Error()); text != err.Error() {
		return &reworded{error: err, text: text}
	}
	return err
}

type reworded struct {
	error
	text string
}

func (e *reworded) Error() string { return e.text }
func (e *reworded) Unwrap() error { return e.error }
