package daily

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
)

// laterBackups is how often a later backup is timed. With more than six backups, minictl would also remove the oldest.
const laterBackups = 3

// backupRows are timed for minictl and for restic.
type backupRows struct{ first, changed, unchanged, restore Row }

func newBackupRows(of string) backupRows {
	return backupRows{
		first:     Row{"`backup now` of " + of + ", first", asFast},
		changed:   Row{"`backup now` of " + of + ", one file changed", 1.5},
		unchanged: Row{"`backup now` of " + of + ", unchanged", 1.5},
		restore:   Row{"`backup restore --as` from " + of, asFast},
	}
}

// backupInput is the data of a backup part. Its volumes are named data0, data1 and so on.
type backupInput struct {
	rows  backupRows
	shape func(size int) (volumes, filesEach int)
}

// backupPart times the backups of one volume, to a directory.
func backupPart() Part {
	in := backupInput{newBackupRows("a volume"), func(size int) (int, int) { return 1, size }}
	return in.part("backup-files", 10_000, "files")
}

// backupVolumesPart times the backups of many volumes.
func backupVolumesPart() Part {
	in := backupInput{newBackupRows("many volumes"), func(size int) (int, int) { return size, 1000 }}
	return in.part("backup-volumes", 3, "volumes")
}

func (in backupInput) part(name string, usual int, unit string) Part {
	return Part{
		Name: name, Usual: usual, Unit: unit, Interfaces: []Interface{CLI},
		Run: in.timeMinictl, Tool: &Tool{Name: "restic", Run: in.timeRestic},
	}
}

// timeMinictl also saves a service with its image and the cluster's state, which restic's side does not.
func (in backupInput) timeMinictl(s *Session) {
	s.installRestic()
	volumes, filesEach := in.shape(s.Size)
	create := []string{"service", "create", "--quiet", "--name", "writer", "--init"}
	var files []string
	for i := range volumes {
		name := fmt.Sprint("data", i)
		s.Run("volume", "create", name)
		files = s.WriteTree(s.volumePath(0, name), filesEach, volumeFileSize)
		create = append(create, "--mount", fmt.Sprintf("source=%s,target=/%[1]s", name))
	}
	s.Run(append(create, "busybox", "sleep", "1d")...)
	time.Sleep(volumeFileAge)
	s.Run("backup", "init", s.Path("repository"), "--password-file", "password", "--every", "0")

	in.timeBackups(s, files, func(row Row) { s.Time(row, "backup", "now") })

	last := fmt.Sprint("data", volumes-1)
	s.Time(in.rows.restore, "backup", "restore", last, "--as", "restored")
	s.wantSameFiles(s.volumePath(0, last), s.volumePath(0, "restored"))
	if status := s.Run("backup", "status"); strings.Count(status, "data") < volumes {
		s.Fatalf("the backup lacks volumes:\n%s", status)
	}
}

// timeRestic reads the files themselves while they may change, and does not flush what it restores.
func (in backupInput) timeRestic(s *Session) {
	const restic = "/usr/local/bin/restic --quiet --repo repository --password-file password --cache-dir cache "
	s.installRestic()
	volumes, filesEach := in.shape(s.Size)
	var files []string
	for i := range volumes {
		files = s.WriteTree(fmt.Sprint("volumes/data", i), filesEach, volumeFileSize)
	}
	s.Shell(restic + "init")

	in.timeBackups(s, files, func(row Row) { s.TimeShell(row, restic+"backup volumes") })

	last := fmt.Sprint("volumes/data", volumes-1)
	s.TimeShell(in.rows.restore, restic+"restore latest --target restored --include /"+last)
	s.wantSameFiles(s.Path(last), s.Path("restored/"+last))
}

// timeBackups changes some of files between the backups.
func (in backupInput) timeBackups(s *Session, files []string, backUp func(Row)) {
	backUp(in.rows.first)
	for i := range laterBackups {
		s.changeFile(files[i*len(files)/laterBackups])
		syscall.Sync()
		backUp(in.rows.changed)
	}
	backUp(in.rows.unchanged)
	syscall.Sync()
}

// installRestic gives the first host Debian's restic, and writes the file with its password.
func (s *Session) installRestic() {
	program, err := os.ReadFile(s.Unpacked("restic"))
	s.Check(err)
	s.Hosts[0].MustRun("mount", "-t", "tmpfs", "-o", "mode=755", "none", "/usr/local/bin")
	s.Check(os.WriteFile(s.Hosts[0].Path("/usr/local/bin/restic"), program, 0o755))
	s.WriteFile("password", "tulip")
}
