package plan

import (
	"bytes"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// maxScript is the size above which a file is taken for a program.
const maxScript = 256 << 10

var (
	cronFiles = []string{
		"etc/crontab", "etc/cron.d/*", "etc/cron.hourly/*", "etc/cron.daily/*", "etc/cron.weekly/*", "etc/cron.monthly/*",
		"var/spool/cron/*", "var/spool/cron/crontabs/*",
	}
	unitFiles = []string{"etc/systemd/system/*.service", "etc/rc.local", "root/.config/systemd/user/*.service", "home/*/.config/systemd/user/*.service"}

	// namesDocker matches a call of docker or docker-compose, and a path in Docker's data.
	namesDocker  = regexp.MustCompile(`(^|[\s/=;&|("'` + "`" + `-])docker(-compose)?\s|/var/lib/docker\b`)
	absolutePath = regexp.MustCompile(`/[\w./-]+`)
)

// Scripts returns notes on the host's cron jobs and units that name Docker, themselves or in a script that they call. They name only
// files and line numbers, because a line may hold a password.
func Scripts(host fs.FS) (notes []string) {
	if places := findDockerCalls(host, cronFiles); len(places) > 0 {
		notes = append(notes, fmt.Sprintf("cron jobs name docker, and will find stopped containers and old data: %s. "+
			"Write minictl for docker there, and /var/lib/minictl for /var/lib/docker. Remove docker's prune, which would delete the way back",
			strings.Join(places, ", ")))
	}
	if places := findDockerCalls(host, unitFiles); len(places) > 0 {
		notes = append(notes, fmt.Sprintf("units name docker, and may start a project there again: %s. minictl starts its stacks by itself, "+
			"so turn such a unit off with systemctl disable", strings.Join(places, ", ")))
	}
	return notes
}

// findDockerCalls returns FILE:LINE for each line that names Docker.
func findDockerCalls(host fs.FS, patterns []string) (places []string) {
	for _, pattern := range patterns {
		files, _ := fs.Glob(host, pattern) // the patterns are valid
		for _, file := range files {
			if isEngines := slices.Contains([]string{"docker.service", "containerd.service"}, path.Base(file)); isEngines {
				continue
			}
			found, called := scan(host, file)
			places = append(places, found...)
			for _, script := range called {
				if bytes.HasPrefix(readScript(host, script), []byte("#!")) || strings.HasSuffix(script, ".sh") {
					found, _ = scan(host, script)
					places = append(places, found...)
				}
			}
		}
	}
	return sortedUnique(places)
}

// scan returns the places in a file that name Docker, and the absolute paths in its other lines.
func scan(host fs.FS, file string) (places, paths []string) {
	for i, line := range strings.Split(string(readScript(host, file)), "\n") {
		line = strings.TrimSpace(line)
		isCommand := !strings.HasPrefix(line, "#") && (!strings.HasSuffix(file, ".service") || strings.HasPrefix(line, "Exec"))
		switch {
		case !isCommand:
		case namesDocker.MatchString(line):
			places = append(places, fmt.Sprintf("/%s:%d", file, i+1))
		default:
			for _, name := range absolutePath.FindAllString(line, -1) {
				paths = append(paths, path.Join(".", name))
			}
		}
	}
	return places, paths
}

// readScript returns nothing for a file that is large or special.
func readScript(host fs.FS, file string) []byte {
	info, err := fs.Stat(host, file)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 || info.Size() > maxScript {
		return nil
	}
	text, _ := fs.ReadFile(host, file)
	return text
}
