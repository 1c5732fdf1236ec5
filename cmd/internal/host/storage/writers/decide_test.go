package writers

import (
	"cmp"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/process"
	"github.com/minictl/minictl/runtime/volume"
)

// party describes a container. Its lists are separated by spaces.
type party struct {
	service             string // STACK_NAME, or "-" for a container run by hand
	command, env, image string
	mounts              string // SOURCE:TARGET
	process, dir, open  string // the process is the command's unless given
	locked              string
	young               bool
}

func (p party) container(root, name string) *Container {
	s := specOf(p.command, strings.Fields(p.env)...)
	s.Name, s.ImageID, s.Config.Image, s.Config.Hostname = name, p.image, p.image, name
	if service := cmp.Or(p.service, name+"_app"); service != "-" {
		stack, _, _ := strings.Cut(service, "_")
		s.Name = service + "." + name + ".task"
		s.Config.Labels = map[string]string{
			object.LabelTaskID: "task", object.LabelTaskName: s.Name, object.LabelServiceName: service, api.LabelStack: stack,
		}
	}

	args := strings.Fields(cmp.Or(p.process, p.command))
	running := []process.Process{{Name: args[0], Args: args, Dir: p.dir, Written: strings.Fields(p.open), Locked: strings.Fields(p.locked)}}
	c := &Container{
		Spec:      s,
		Commands:  func() []Command { return Commands(s, readImage) },
		Processes: func() []process.Process { return running },
		Started:   true,
	}
	if !p.young {
		c.Age = time.Hour
	}
	for m := range strings.FieldsSeq(cmp.Or(p.mounts, "data:/data")) {
		source, target, _ := strings.Cut(m, ":")
		place := volume.PlaceOf(&fstimeout.Guard{}, root+"/"+source)
		c.Mounts = append(c.Mounts, Mount{Source: source, Target: target, Place: place})
	}
	return c
}

func TestDecide(t *testing.T) {
	postgres := party{command: "postgres", env: "PGDATA=/data/a", dir: "/data/a", open: "/data/a/wal"}
	redis := party{command: "redis-server", dir: "/data"}
	server := party{service: "shop_web", command: "python app.py", open: "/data/db"}

	for want, cases := range map[string]map[string][2]party{
		"refused": {
			"a part of the mount":  {postgres, {command: "postgres -D /pg", mounts: "data/a:/pg"}},
			"a slow start script":  {{command: "/start.sh", env: "DIR=/data/a"}, postgres},
			"MariaDB after MySQL":  {{command: "mysqld", open: "/data/ibdata1"}, {command: "mariadbd", mounts: "data:/var/lib/mysql"}},
			"a relative path":      {postgres, {command: "sh -c 'cd /data; postgres -D a'"}},
			"a configuration file": {{command: "postgres -D /etc/pg", open: "/data/wal"}, {command: "postgres -D /etc/pg"}},
			"no open files":        {redis, redis},
			"under a supervisor":   {{command: "/init", process: "mongod", open: "/data/wt"}, {command: "/init"}},
			"scaled PostgreSQL":    {{service: "a_db", command: "postgres", dir: "/data"}, {service: "a_db", command: "postgres"}},
			"other options":        {server, {command: "sh -c 'exec python app.py --port 81'"}},
			"another target":       {server, {command: "python app.py --dir /x", mounts: "data:/x"}},
			"renamed and rebuilt":  {server, {service: "shop_site", command: "python app.py", image: "site", env: "VERSION=2"}},

			"a private file too": {
				{command: "app", mounts: "data:/data a:/cache", open: "/cache/pages /data/rows"},
				{command: "app", mounts: "data:/data b:/cache"},
			},
			"a private database too": {
				{command: "app", mounts: "data:/data a:/cache", open: "/cache/pages.db /data/rows", locked: "/data/rows"},
				{command: "app", mounts: "data:/data b:/cache"},
			},
			"a title like the database": {{command: "app", env: "TITLE=shop", open: "/data/shop.db"}, {command: "app", env: "TITLE=store"}},
			"a number by coincidence":   {{command: "app", env: "WORKERS=1", open: "/data/part-1"}, {command: "app", env: "WORKERS=2"}},
			"a value like the target":   {{command: "app", env: "TEAM=data", open: "/data/rows"}, {command: "app", env: "TEAM=web"}},
			"one of two paths":          {{command: "app", env: "A=/data B=/data", open: "/data/db"}, {command: "app", env: "A=/data B=/b"}},
			"the default dump by name":  {redis, {command: "redis-server --dbfilename dump.rdb"}},
			"only another append file":  {redis, {command: "redis-server --appendfilename b.aof"}},
			"a dump named in a file":    {{command: "redis-server /r.conf", dir: "/data"}, {command: "redis-server --dbfilename b.rdb"}},
			"one append file": {
				{command: "redis-server --appendonly yes", dir: "/data"},
				{command: "redis-server --appendonly yes --dbfilename b.rdb"},
			},
		},
		"undecided": {
			"only a cache so far":    {{command: "app", mounts: "data:/data a:/c", open: "/c/pages", young: true}, {command: "app"}},
			"just started":           {{command: "app", young: true}, {command: "app"}},
			"an unknown data folder": {{command: "mysqld", young: true}, {command: "mariadbd"}},
		},
		"named": {
			"another PGDATA":      {postgres, {command: "postgres", env: "PGDATA=/data/b"}},
			"the old data beside": {postgres, {command: "postgres", env: "PGDATA=/data/a", mounts: "new:/data data:/old"}},
			"a covered folder":    {postgres, {command: "postgres", env: "PGDATA=/data/a", mounts: "data:/data own:/data/a"}},
			"another dump file":   {redis, {command: "redis-server --dbfilename b.rdb"}},
			"another script":      {server, {command: "python worker.py"}},
			"nothing open":        {{command: "app", dir: "/data"}, {command: "app"}},
			"a log":               {{command: "nginx", open: "/data/access.log"}, {command: "nginx"}},
			"a file by setting":   {{command: "record", env: "CAM=door", open: "/data/door-1.mp4"}, {command: "record", env: "CAM=yard"}},
			"a database by name":  {{command: "app", env: "DB_NAME=a", open: "/data/a.db"}, {command: "app", env: "DB_NAME=b"}},
			"a file by its name":  {{command: "app -f a.db", open: "/data/a.db"}, {command: "app -f b.db"}},
			"a dump in a script":  {redis, {command: "sh -c 'redis-server --dbfilename b.rdb'"}},
			"a file by host name": {{command: "app", open: "/data/holder.db"}, {command: "app"}},
			"an inherited file":   {{command: "app", process: "sleep 1", open: "/data/db"}, {command: "sh -c 'tar c /data; sleep 1'"}},
			"run twice":           {{service: "-", command: "app", open: "/data/db"}, {service: "-", command: "app"}},
			"another image's /init": {
				{command: "/init", image: "a", mounts: "a:/config media:/media", open: "/media/film"},
				{command: "/init", image: "b", mounts: "b:/config media:/media"},
			},
			"one media folder": {
				{command: "/init", mounts: "a:/config media:/media", open: "/config/db /media/film", young: true},
				{command: "/init", mounts: "b:/config media:/media"},
			},
			"one folder of dumps": {
				{command: "postgres -D /pg", mounts: "a:/pg dumps:/dumps", young: true},
				{command: "postgres -D /pg", mounts: "b:/pg dumps:/dumps"},
			},
		},
		"allowed": {
			"replicas":      {server, server},
			"another role":  {server, {service: "shop_worker", command: "python app.py", env: "ROLE=worker"}},
			"other storage": {server, {command: "python app.py", mounts: "data2:/data"}},
			"a role's update": {
				{service: "shop_web", command: "app", image: "app:1", open: "/data/db"},
				{service: "shop_worker", command: "app", image: "app:2", env: "ROLE=worker"},
			},
		},
	} {
		for name, c := range cases {
			root := t.TempDir()
			warnings, err := Decide(c[1].container(root, "newcomer"), []*Container{c[0].container(root, "holder")})

			got := "allowed"
			switch busy, isBusy := errors.AsType[*volume.BusyError](err); {
			case isBusy && busy.Kind == volume.SecondServer:
				got = "refused"
			case isBusy:
				got = "undecided"
			case len(warnings) > 0:
				got = "named"
			}
			if got != want {
				t.Errorf("%s: %s (%v), want %s", name, got, err, want)
			}
		}
	}
}
