package writers

import (
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/minictl/minictl/runtime/process"
)

// findSecondServer looks for a process of the holder whose program the newcomer would run on the same files.
//
// The newcomer must use all of the process's files. A program that has some files to itself is a separate installation, as are two
// media servers with a database each and one library.
func findSecondServer(newcomer, holder *Container) *conflict {
	if haveDifferentRoles(newcomer, holder) {
		return nil
	}

	for _, p := range holder.Processes() {
		files := holder.dataFiles(p)
		if len(files) == 0 || databaseOf(p.Name) != nil {
			continue
		}

		if wouldUseAll(newcomer, holder, files) && wouldRun(newcomer, holder, p, files[0]) {
			return &conflict{program: "server", file: files[0]}
		}
	}
	return nil
}

// mayBecomeSecondServer reports whether the holder has opened no data yet, and is so like the newcomer that it may open the same.
func mayBecomeSecondServer(newcomer, holder *Container) bool {
	if haveDifferentRoles(newcomer, holder) || holder.isIdle() {
		return false
	}

	// Unrelated images have the same command line too, such as /init.
	if holder.hasOwnStorage(newcomer) && !sameImage(newcomer, holder) {
		return false
	}
	if holder.hasDataFiles() {
		return false
	}

	server := holder.likelyServer()
	return sameCommandLine(newcomer, holder) || (server != nil && slices.Equal(server, newcomer.likelyServer()))
}

// likelyServer returns the signature of the container's last command that does any work. A start script ends with its server.
func (c *Container) likelyServer() []string {
	for _, command := range slices.Backward(c.Commands()) {
		if !command.isIdle() && !isOption(command.Args[0]) {
			return signature(command.Args, nil)
		}
	}
	return nil
}

func (c *Container) hasDataFiles() bool {
	return slices.ContainsFunc(c.Processes(), func(p process.Process) bool { return len(c.dataFiles(p)) > 0 })
}

// haveDifferentRoles reports whether two services of a project run one image with different settings, as a web server and its worker do.
func haveDifferentRoles(a, b *Container) bool {
	areServices := a.service() != "" && b.service() != ""
	otherCommand := a.Spec.ImageID == b.Spec.ImageID && !sameCommandLine(a, b)
	otherVariables := sameImage(a, b) && !maps.Equal(environment(a.Spec), environment(b.Spec)) // in an update, the versions differ
	return areServices && sameProject(a, b) && (otherCommand || otherVariables)
}

// areTwins reports whether an equal command line means the same program. Unrelated images have one too, such as /init.
func areTwins(newcomer, holder *Container) bool {
	return sameCommandLine(newcomer, holder) && !holder.isIdle() && (sameImage(newcomer, holder) || !newcomer.hasOwnStorage(holder))
}

// wouldRun reports whether the newcomer would run the program of one of the holder's processes, which writes to file.
func wouldRun(newcomer, holder *Container, p process.Process, file string) bool {
	if sameCommandLine(newcomer, holder) {
		return areTwins(newcomer, holder)
	}

	data := append(newcomer.pathsTo(holder, file), file)
	running := signature(p.Args, data)
	return slices.ContainsFunc(newcomer.Commands(), func(c Command) bool {
		return !c.isIdle() && slices.Equal(signature(c.Args, data), running)
	})
}

// signature returns the words of a command line that say which server it is: the program, and its script or subcommand. Options,
// numbers and the paths that lead to its data only configure a server.
func signature(args, data []string) []string {
	if len(args) > 1 && isShell(args[0]) && !isOption(args[1]) { // the process of a script
		args = args[1:]
	}
	if len(args) == 0 {
		return nil
	}

	words := []string{Command{Args: args}.program()}
	for _, arg := range args[1:] {
		leadsToData := slices.ContainsFunc(data, func(file string) bool { return isWithin(file, arg) })
		if !isOption(arg) && !leadsToData && strings.ContainsFunc(arg, unicode.IsLetter) {
			words = append(words, arg)
		}
	}
	return words
}

func wouldUseAll(newcomer, holder *Container, files []string) bool {
	return !slices.ContainsFunc(files, func(file string) bool { return !wouldUse(newcomer, holder, file) })
}

// wouldUse reports whether the holder's program, if the newcomer ran it, would open one of the holder's files.
func wouldUse(newcomer, holder *Container, file string) bool {
	own, holders := newcomer.settings(), holder.settings()

	return slices.ContainsFunc(newcomer.pathsTo(holder, file), func(ownPath string) bool {
		pointsThere := slices.ContainsFunc(newcomer.Spec.Args(), func(arg string) bool { return isWithin(ownPath, arg) })
		for name, value := range own {
			if selects(holders[name], file) && !selects(value, ownPath) {
				return false
			}
			pointsThere = pointsThere || isWithin(ownPath, value)
		}
		return ownPath == file || pointsThere
	})
}

// settings returns, by name, the values from which a program may derive the names of its files.
func (c *Container) settings() map[string]string {
	settings := environment(c.Spec)
	settings["HOSTNAME"] = c.Spec.Hostname()
	settings["PWD"] = c.Spec.Config.WorkingDir
	maps.Copy(settings, options(c.Spec.Args()))
	return settings
}

// selects reports whether the value of a setting shows in a file's path: as a directory above it, or as whole words.
func selects(value, file string) bool {
	if strings.HasPrefix(value, "/") {
		return isWithin(file, value)
	}

	words := func(text string) string {
		isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
		return " " + strings.Join(strings.FieldsFunc(text, isSeparator), " ") + " "
	}
	return strings.Contains(words(file), words(value))
}
