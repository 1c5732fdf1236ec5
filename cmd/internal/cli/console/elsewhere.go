package console

import (
	"regexp"
	"slices"
	"strings"
)

// foundOn matches the daemon's errors that name the hosts of a container.
const foundOn = `No such container: \S+ \(it is on ([\w. -]+)\)$|container \S+ is on host ([\w.-]+), which is alive: [\w ]+$`

// elsewhere returns the command to type if an error says that a container is on another host, or "". It leaves out the
// arguments in others, because the containers of those names on that host are not meant.
func (c *Console) elsewhere(text string, others []string) string {
	found := regexp.MustCompile(foundOn).FindStringSubmatch(text)
	if found == nil || len(c.Args) == 0 || c.Daemon.Node != "" { // a worker must not suggest commands for other hosts
		return ""
	}

	args := slices.Clone(c.Args)
	for _, name := range others {
		for i, arg := range slices.Backward(args) { // an option in front may have the same value
			if arg == name {
				args = slices.Delete(args, i, i+1)
				break
			}
		}
	}

	var commands []string
	for node := range strings.SplitSeq(found[1]+found[2], " and ") {
		commands = append(commands, "`"+shellLine(slices.Concat([]string{"minictl", "--node", node}, args))+"`")
	}
	return ": run " + strings.Join(commands, " or ")
}

// shellLine returns the line that a POSIX shell splits into these words.
func shellLine(words []string) string {
	bare := regexp.MustCompile(`^[\w@%+:,./-][\w@%+=:,./-]*$`) // zsh expands a leading =

	quoted := slices.Clone(words)
	for i, w := range words {
		if !bare.MatchString(w) {
			quoted[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}
