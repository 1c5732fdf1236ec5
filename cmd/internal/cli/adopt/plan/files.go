package plan

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// No advice here has compose make a container again. From another folder or with other variables, that would start it without its data.

// Newest returns the container that compose has made last, whose labels name the files that were last used.
func Newest(containers []docker.Container) docker.Container {
	return slices.MaxFunc(containers, func(a, b docker.Container) int { return cmp.Compare(a.Details.Created, b.Details.Created) })
}

// FilesOf returns the options with which compose has made a container.
func FilesOf(c docker.Container) composefile.Options {
	return composefile.Options{Name: c.Project, Dir: c.Files.Dir, Files: c.Files.Compose, EnvFiles: c.Files.Env}
}

// ComposeCommand returns docker compose's command line for a container's project, up to the verb.
func ComposeCommand(c docker.Container) string {
	if c.Files.IsCompose1 {
		return commandWithFiles("docker-compose", c)
	}
	return commandWithFiles("docker compose", c)
}

// startCommand returns the command that starts the stopped containers of a container's project. Only compose 1 needs the files for that.
func startCommand(c docker.Container) string {
	if c.Files.IsCompose1 {
		return ComposeCommand(c) + " start"
	}
	return "docker compose -p " + c.Project + " start"
}

func commandWithFiles(program string, c docker.Container) string {
	files := c.Files
	words := []string{"cd", problem.Argument(files.Dir), "&&", program, "-p", c.Project}
	for _, file := range files.Compose {
		words = append(words, "-f", problem.Argument(strings.TrimPrefix(file, files.Dir+"/")))
	}
	for _, file := range files.Env {
		words = append(words, "--env-file", problem.Argument(strings.TrimPrefix(file, files.Dir+"/")))
	}
	return strings.Join(words, " ")
}

// noteFlags gives the command for later deploys, if a plain one in the project's folder would have another name or other variables.
func (p *Plan) noteFlags(project Project) {
	c := Newest(p.inv.Of(project.Name))
	isOwnEnvFile := func(file string) bool { return file != path.Join(c.Files.Dir, ".env") }
	if slices.ContainsFunc(c.Files.Env, isOwnEnvFile) || project.IsNamedByFlag {
		p.note("a plain minictl deploy would not read %s as compose did. To deploy it later:\n    %s",
			project.Name, commandWithFiles("minictl deploy", c))
	}
}

// CheckFiles returns an error that says what to do, if a container's files are not where compose has read them. host is this machine's
// root directory.
func CheckFiles(c docker.Container, inv *docker.Inventory, host fs.FS) error {
	if len(c.Files.Compose) == 0 || slices.Contains(c.Files.Compose, "-") {
		return fmt.Errorf("compose has recorded no files for %s, as when it reads standard input. Bring the volumes over with "+
			"minictl volume import, and then deploy", c.Project)
	}

	exists := docker.ExistsIn(host)
	missing := slices.DeleteFunc(slices.Concat(c.Files.Compose, c.Files.Env), exists)
	if len(missing) == 0 {
		return nil
	}

	// A tool such as Portainer runs compose in its container. Docker has looked for the relative mounts at the same path on the host, so
	// the files must go there, and nothing that exists there may be replaced.
	var copies []string
	for _, file := range missing {
		sources := inv.BehindMounts(file)
		i := slices.IndexFunc(sources, exists)
		if i < 0 {
			return fmt.Errorf("the files of %s cannot be read: %s does not exist. Copy it back there, with the files that it refers to. "+
				"Do not run compose in another folder, where the relative mounts would be empty", c.Project, file)
		}

		entries, _ := fs.ReadDir(host, path.Join(".", path.Dir(sources[i])))
		for _, entry := range entries {
			from, to := path.Join(path.Dir(sources[i]), entry.Name()), path.Join(path.Dir(file), entry.Name())
			if !entry.IsDir() && !exists(to) {
				copies = append(copies, "install -D -m 600 "+problem.Argument(from)+" "+problem.Argument(to))
			}
		}
	}
	return fmt.Errorf("the files of %s are in the mount of a tool such as Portainer. Copy them to the folder of the project's "+
		"relative mounts, and from then on edit them there:\n    %s", c.Project, strings.Join(sortedUnique(copies), "\n    "))
}
