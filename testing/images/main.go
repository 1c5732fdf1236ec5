// Command images writes busybox.tar and httpd.tar, the images of the tests and the tutorial, made from Debian's static
// busybox. "docker load" and "minictl load" take them. With -servers it writes images of PostgreSQL, Redis, SQLite and
// nginx instead, for which it downloads Debian's packages. With -web those are WordPress, MariaDB and the other programs of
// testing/apps. With -program it writes an image of that program.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"

	"github.com/minictl/minictl/testing/images/bake"
)

func main() {
	dir := flag.String("o", "bin/images", "directory to write the images to")
	servers := flag.Bool("servers", false, "write the images of PostgreSQL, Redis, SQLite and nginx")
	web := flag.Bool("web", false, "write the images of WordPress, MariaDB and the other programs of testing/apps")
	program := flag.String("program", "", "write an image of this `file`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *dir, *program, *servers, *web); err != nil {
		fmt.Fprintln(os.Stderr, "images:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, dir, program string, servers, web bool) error {
	bin, err := bake.FindBusybox(ctx, filepath.Join(dir, "busybox-static"))
	if err != nil {
		return err
	}

	busybox, err := bake.Busybox(ctx, bin)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if program != "" {
		return saveProgram(ctx, dir, program, busybox)
	}
	if servers {
		return saveServers(ctx, dir, busybox, bake.Nginx, bake.Redis, bake.SQLite, bake.Postgres)
	}
	if web {
		return saveServers(ctx, dir, busybox, bake.Dnsmasq, bake.WireGuard,
			bake.HAProxy, bake.Python, bake.MariaDB, bake.RabbitMQ, bake.Patroni, bake.Django, bake.WordPress)
	}

	httpd, err := bake.HTTPD(busybox)
	if err != nil {
		return err
	}

	return errors.Join(save(filepath.Join(dir, "busybox.tar"), busybox), save(filepath.Join(dir, "httpd.tar"), httpd))
}

func saveProgram(ctx context.Context, dir, file string, base bake.Image) error {
	img, err := bake.Program(ctx, base, file)
	if err != nil {
		return err
	}
	return save(filepath.Join(dir, filepath.Base(file)+".tar"), img)
}

// saveServers writes the images in order. testing/tests.mk takes the last one for all.
func saveServers(ctx context.Context, dir string, base bake.Image, builders ...func(context.Context, bake.Image) (bake.Image, error)) error {
	for _, build := range builders {
		img, err := build(ctx, base)
		if err != nil {
			return err
		}
		name := strings.TrimSuffix(img.Names[0], ":latest")
		if err := save(filepath.Join(dir, name+".tar"), img); err != nil {
			return err
		}
	}
	return nil
}

// save writes an image atomically. Another make may be writing the same one.
func save(file string, img bake.Image) error {
	f, err := os.Create(fmt.Sprintf("%s.%d.new", file, os.Getpid()))
	if err != nil {
		return err
	}
	err = errors.Join(bake.Save(f, img), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), file)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("save %s: %w", file, err), os.Remove(f.Name()))
	}
	fmt.Println(file)
	return nil
}
