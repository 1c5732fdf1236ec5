package daily

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/minictl/minictl/testing/sshd"
)

const (
	// volumeFileSize is the mean size of a volume's files, in bytes.
	volumeFileSize = 2000
	// volumeFileAge is how old a volume's files are at least. A copy does not trust the times of younger ones, and reads them again.
	volumeFileAge = 2 * time.Second
)

// volumeRows are timed for minictl, and for rsync or tar.
type volumeRows struct{ firstCopy, laterCopy, restore, move, export, exportInUse Row }

func newVolumeRows() volumeRows {
	return volumeRows{
		firstCopy:   Row{"`volume copy`, first", asFast},
		laterCopy:   Row{"`volume copy`, one file changed", asFast},
		restore:     Row{"`volume restore --as`", asFast},
		move:        Row{"`volume move`", asFast},
		export:      Row{"`volume export`", 1.5},
		exportInUse: Row{"`volume export` while a container can write", 1.5},
	}
}

// copyPart times the commands that bring a volume's files to another host.
func copyPart() Part {
	return Part{
		Name: "copy", Usual: 10_000, Unit: "files", Hosts: 2, Interfaces: []Interface{CLI},
		Run: timeCopies, Tool: &Tool{Name: "rsync", Run: timeRsync},
	}
}

func timeCopies(s *Session) {
	rows := newVolumeRows()
	files := s.fillVolume("data")
	s.startVolumeWriter("data")

	s.Time(rows.firstCopy, "volume", "copy", "data", "host2")
	for i := range repeats {
		s.changeFile(files[i*len(files)/repeats])
		s.Time(rows.laterCopy, "volume", "copy", "data", "host2")
	}

	s.Time(rows.restore, "volume", "restore", "data", "--as", "restored")
	s.wantSameFiles(s.volumePath(0, "data"), s.volumePath(0, "restored"))

	s.Run("rm", "-f", "writer")
	s.Time(rows.move, "volume", "move", "data", "host2")
	s.wantSameFiles(s.volumePath(0, "restored"), s.volumePath(1, "data"))
}

// timeRsync logs in for each transfer, as a cron job does. Unlike minictl, rsync leaves the files in the other host's memory, and neither
// checks the earlier copy for damage nor keeps it.
func timeRsync(s *Session) {
	const port = "22"
	rows, other := newVolumeRows(), s.Hosts[1]
	wrapperDir := sshd.Prepare(s, other, sshd.Config{
		Program: s.Unpacked("sshd/sshd"), Dir: filepath.Join(s.Lab.Dir(), "sshd"), Port: port, Path: os.Getenv("PATH"),
	})
	sshd.Restart(s, s.Lab, wrapperDir, port, other)

	remote := func(dir string) string { return fmt.Sprintf("root@%s:%s/", other.Addr(), s.Path(dir)) }
	rsync := func(row Row, from, to string) {
		s.Measure(row, func() { s.Exec("rsync", "-a", "--delete", "-e", filepath.Join(wrapperDir, "ssh"), from, to) })
		syscall.Sync()
	}
	files := s.WriteTree("data", s.Size, volumeFileSize)

	rsync(rows.firstCopy, "data/", remote("copy"))
	for i := range repeats {
		s.changeFile(files[i*len(files)/repeats])
		rsync(rows.laterCopy, "data/", remote("copy"))
	}

	rsync(rows.restore, remote("copy"), "restored/")
	rsync(rows.move, "restored/", remote("moved"))
	s.wantSameFiles(s.Path("data"), s.Path("moved"))
}

// exportPart times a volume's export to a file.
func exportPart() Part {
	return Part{
		Name: "export", Usual: 10_000, Unit: "files", Interfaces: []Interface{CLI},
		Run: timeExports, Tool: &Tool{Name: "tar", Run: timeTar},
	}
}

func timeExports(s *Session) {
	rows := newVolumeRows()
	s.fillVolume("data")
	s.timeArchive(rows.export, "$CLI volume export data")
	s.startVolumeWriter("data")
	s.timeArchive(rows.exportInUse, "$CLI volume export data")
}

// timeTar keeps what an export keeps.
func timeTar(s *Session) {
	const tar = "tar --create --sparse --xattrs --xattrs-include='*' --numeric-owner -C data ."
	rows := newVolumeRows()
	s.WriteTree("data", s.Size, volumeFileSize)
	s.timeArchive(rows.export, tar)
	s.timeArchive(rows.exportInUse, tar)
}

// timeArchive times a command that prints a tar archive of the session's files.
func (s *Session) timeArchive(row Row, command string) {
	const times = 3
	for range times {
		s.Shell("rm -f data.tar && sync")
		s.TimeShell(row, command+" > data.tar")
	}
	s.WantLines(s.Shell("tar --list --file data.tar | grep /file"), s.Size)
}

// fillVolume creates a volume on the first host, and returns the paths of its files.
func (s *Session) fillVolume(name string) (files []string) {
	s.Run("volume", "create", name)
	files = s.WriteTree(s.volumePath(0, name), s.Size, volumeFileSize)
	time.Sleep(volumeFileAge)
	return files
}

func (s *Session) startVolumeWriter(volume string) {
	s.Run("run", "-d", "--init", "--name", "writer", "-v", volume+":/data", "busybox", "sleep", "1d")
}

// volumePath returns the path under which this process sees a host's volume.
func (s *Session) volumePath(host int, name string) string {
	return s.Hosts[host].Path(strings.TrimSpace(s.Hosts[host].MustMinictl("volume", "inspect", "-f", "{{.Mountpoint}}", name)))
}

// changeFile also changes the file's size, because rsync compares times only to the second.
func (s *Session) changeFile(path string) { s.WriteFile(path, string(s.Data(2*volumeFileSize))) }

// wantSameFiles ends the session if two directories differ.
func (s *Session) wantSameFiles(dir, other string) {
	if out, err := exec.Command("diff", "--recursive", "--brief", dir, other).CombinedOutput(); err != nil {
		s.Fatalf("%s and %s differ: %v\n%.2000s", dir, other, err, out)
	}
}
