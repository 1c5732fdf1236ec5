package main

import (
	"context"
	"os"
	"path/filepath"
)

// The steps in this file are mistakes that minictl must refuse. The checkpoint shows whether they have changed anything.

// refused types a line that must fail for lack of the shop's name.
func (s *shop) refused(ctx context.Context, line string) {
	_, err := s.shell(ctx, line, 0)
	s.must(context.Cause(ctx))
	s.mustRefuse(err, "--confirm "+stack)
}

// deployOtherProject deploys an unrelated project from another folder that has the shop's name.
func (s *shop) deployOtherProject(ctx context.Context) {
	dir := filepath.Join(s.laptop.project, "..", "other", stack)
	s.must(os.MkdirAll(dir, 0o755))
	s.must(os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte("services: {wiki: {image: shop-base, command: [docs]}}"), 0o644))

	s.refused(ctx, "cd "+dir+" && minictl deploy --prune")
}

// removeProtected tries to delete the shop's data while the shop is protected.
func (s *shop) removeProtected(ctx context.Context) {
	volume := s.someVolume()
	s.someCopyOf(ctx, volume)

	s.run(ctx, "minictl stack protect")
	s.refused(ctx, "minictl volume copies rm --force "+volume)
	s.refused(ctx, "minictl "+pick(s.rng, "compose down -v --yes", "stack rm "+stack, "service rm "+db))
	s.run(ctx, "minictl stack unprotect")
}
