package imagestore

import "context"

// lease keeps the garbage collector from all that is stored with the returned context, until release is called.
func (s *Store) lease(ctx context.Context) (_ context.Context, release func(), _ error) {
	ctx, done, err := s.client.WithLease(s.ctx(ctx))
	if err != nil {
		return nil, nil, err
	}

	return ctx, func() {
		_ = done(context.WithoutCancel(ctx)) // it expires in a day
		s.released()
	}, nil
}
