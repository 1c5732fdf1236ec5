package writers

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/minictl/minictl/runtime/container"
)

const (
	// These bound the work on scripts that call each other.
	maxDepth    = 8
	maxCommands = 5000

	defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// Command is a program that a container may run, with its arguments and its variables.
type Command struct {
	Args []string
	Env  map[string]string
}

// ReadFile returns the beginning of a file in a container, or nil.
type ReadFile func(path string) []byte

// Commands returns the commands that a container may run. It sees through shells, entrypoint scripts and wrappers such as gosu, and
// executes nothing. With a nil read, it goes by the command line alone.
func Commands(s *container.Spec, read ReadFile) []Command {
	r := resolver{read: read, workDir: s.Config.WorkingDir, scripts: map[string]*script{}}
	r.resolve(Command{Args: s.Args(), Env: environment(s)}, 0)
	return r.found
}

// resolver collects the commands that a command line leads to.
type resolver struct {
	read    ReadFile
	workDir string
	scripts map[string]*script // by the name in a command; nil for a program that is no shell script
	visited int
	found   []Command
}

func (r *resolver) resolve(c Command, depth int) {
	r.visited++
	c = c.unwrap()
	onlyPrints := hasAny(c.Args, "--help", "--version", "-V", "-?")
	if len(c.Args) == 0 || onlyPrints || depth > maxDepth || r.visited > maxCommands {
		return
	}

	for _, next := range r.follow(c) {
		r.resolve(next, depth+1)
	}
}

// follow records a command, and returns the commands that it runs in turn.
func (r *resolver) follow(c Command) []Command {
	if text, args, found := c.inlineScript(); found {
		return parseScript(text).commands(args, c.Env)
	}

	hasShell := isShell(c.Args[0])
	if hasShell {
		c.Args = skipOptions(c.Args[1:], "-o")
		if len(c.Args) == 0 {
			return nil
		}
	}

	r.found = append(r.found, c)
	if databaseOf(c.program()) != nil {
		return nil
	}

	args := c.Args[1:]
	file := r.findScript(c, hasShell)
	if file != nil {
		r.visited += len(file.calls)
	}

	isEntrypoint := file.runsItsArguments() || (file == nil && strings.Contains(c.program(), "entrypoint"))
	switch separator := slices.Index(args, "--"); {
	case separator >= 0 && file != nil: // as in wait-for-it.sh db:5432 -- COMMAND
		return []Command{{Args: args[separator+1:], Env: c.Env}}
	case isEntrypoint && beginsWithOperand(args):
		// The rest of an entrypoint prepares for the image's server, and is skipped for other commands.
		return []Command{{Args: args, Env: file.variables(c.Env)}}
	}
	return file.commands(args, c.Env)
}

// findScript returns the shell script that a command names, or nil. A script that is handed to a shell needs no #! line.
func (r *resolver) findScript(c Command, hasShell bool) *script {
	name := c.Args[0]
	if known, found := r.scripts[name]; found || r.read == nil {
		return known
	}

	dirs := strings.Split(cmp.Or(c.Env["PATH"], defaultPath), ":")
	switch {
	case path.IsAbs(name):
		dirs = []string{"/"}
	case strings.Contains(name, "/") || hasShell:
		dirs = slices.Insert(dirs, 0, r.workDir)
	}

	r.scripts[name] = nil
	for _, dir := range dirs {
		text := string(r.read(path.Join("/", dir, name)))
		if text == "" {
			continue
		}
		firstLine, _, _ := strings.Cut(text, "\n")
		if hasShell || (strings.HasPrefix(firstLine, "#!") && slices.ContainsFunc(strings.Fields(firstLine), isShell)) {
			r.scripts[name] = parseScript(text)
		}
		break
	}
	return r.scripts[name]
}

// wrapper describes a program that runs the rest of its arguments as a command.
type wrapper struct {
	valueOptions []string // its options that are followed by a value
	operands     int      // how many arguments come between the options and the command
}

var wrappers = map[string]wrapper{
	"busybox": {}, "catatonit": {}, "docker-init": {}, "dumb-init": {}, "eatmydata": {}, "nohup": {}, "numactl": {},
	"setsid": {}, "stdbuf": {}, "tini": {}, "tini-static": {},

	"chroot": {operands: 1}, "gosu": {operands: 1}, "s6-setuidgid": {operands: 1}, "setuidgid": {operands: 1},
	"su-exec": {operands: 1}, "taskset": {operands: 1},

	"chpst":   {valueOptions: []string{"-u", "-U"}},
	"env":     {valueOptions: []string{"-u", "-C"}},
	"exec":    {valueOptions: []string{"-a"}},
	"ionice":  {valueOptions: []string{"-c", "-n"}},
	"nice":    {valueOptions: []string{"-n"}},
	"runuser": {valueOptions: []string{"-u", "-g"}},
	"setpriv": {valueOptions: []string{"--reuid", "--regid", "--groups"}},
	"sudo":    {valueOptions: []string{"-u", "-g"}},
	"timeout": {valueOptions: []string{"-s", "-k"}, operands: 1},
}

// unwrap removes the wrappers and the assignments from the front of a command.
func (c Command) unwrap() Command {
	for len(c.Args) > 0 {
		if name, value, isAssignment := strings.Cut(c.Args[0], "="); isAssignment {
			c = Command{Args: c.Args[1:], Env: withVariable(c.Env, name, value)}
			continue
		}

		w, isWrapper := wrappers[c.program()]
		if !isWrapper || c.isSu() {
			break
		}
		rest := skipOptions(c.Args[1:], w.valueOptions...)
		c.Args = rest[min(w.operands, len(rest)):]
	}
	return c
}

// isSu reports whether a command has the syntax of su.
func (c Command) isSu() bool {
	return c.program() == "su" || (c.program() == "runuser" && !hasAny(c.Args, "-u"))
}

// inlineScript returns the script of sh -c or su -c, and the script's arguments.
func (c Command) inlineScript() (text string, args []string, found bool) {
	if !isShell(c.Args[0]) && !c.isSu() {
		return "", nil, false
	}

	for i := 1; i < len(c.Args)-1; i++ {
		arg := c.Args[i]
		if isOption(arg) && !strings.HasPrefix(arg, "--") && strings.Contains(arg, "c") {
			return c.Args[i+1], c.Args[min(i+3, len(c.Args)):], true // the argument after the script is its $0
		}
		isScriptFile := !isOption(arg) && !strings.HasSuffix(c.Args[i-1], "o") && !c.isSu()
		if isScriptFile {
			break
		}
	}
	return "", nil, false
}

func (c Command) program() string {
	if len(c.Args) == 0 {
		return ""
	}
	return path.Base(c.Args[0])
}

// isIdle reports whether a command only waits or prints. Its process may still have inherited open files.
func (c Command) isIdle() bool {
	idle := []string{"sleep", "tail", "cat", "top", "wait", "exit", "echo", "true", ":"}
	return slices.Contains(idle, c.program()) || (len(c.Args) == 1 && isShell(c.Args[0]))
}

func (c *Container) isIdle() bool { return Command{Args: c.Spec.Args()}.isIdle() }

func isShell(program string) bool {
	return slices.Contains([]string{"sh", "bash", "ash", "dash"}, path.Base(program))
}

func isOption(arg string) bool { return strings.HasPrefix(arg, "-") }

// beginsWithOperand reports whether arguments begin with a program or a subcommand. An option or a configuration file in that place
// is meant for the image's server.
func beginsWithOperand(args []string) bool {
	return len(args) > 0 && !isOption(args[0]) && path.Ext(args[0]) != ".conf"
}

func skipOptions(args []string, valueOptions ...string) []string {
	for len(args) > 0 && isOption(args[0]) {
		if len(args) > 1 && slices.Contains(valueOptions, args[0]) {
			args = args[1:]
		}
		args = args[1:]
	}
	return args
}

// options returns the values in a command line by their names. It knows the forms --name value, --name=value, name=value and -N/path.
func options(args []string) map[string]string {
	values := map[string]string{}
	for i, arg := range args {
		switch name, value, hasValue := strings.Cut(arg, "="); {
		case hasValue:
			values[name] = value
		case isOption(arg) && strings.Index(arg, "/") == 2:
			values[arg[:2]] = arg[2:]
		case isOption(arg) && i+1 < len(args):
			values[arg] = args[i+1]
		}
	}
	return values
}

func hasAny(args []string, wanted ...string) bool {
	return slices.ContainsFunc(args, func(arg string) bool { return slices.Contains(wanted, arg) })
}

func environment(s *container.Spec) map[string]string {
	env := map[string]string{}
	for _, entry := range s.Config.Env {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	return env
}

// withVariable returns a copy of env with one variable set.
func withVariable(env map[string]string, name, value string) map[string]string {
	changed := map[string]string{}
	maps.Copy(changed, env)
	changed[name] = value
	return changed
}
