package node

// The background goroutines of a node, in the stages in which a restart stops them.

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"
)

type tasks struct {
	group  *errgroup.Group
	ctx    context.Context // ends when a task fails
	cancel context.CancelFunc

	admin    stage
	writers  stage // change the configuration, sites or certificates
	cluster  stage // membership and purges
	dns      stage
	requests stage // needed until the last request has ended
}

type stage struct {
	group   *errgroup.Group
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newTasks() *tasks {
	t := new(tasks)
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.group, t.ctx = errgroup.WithContext(t.ctx)
	for _, s := range []*stage{&t.admin, &t.writers, &t.cluster, &t.dns, &t.requests} {
		s.group = t.group
		s.ctx, s.cancel = context.WithCancel(t.ctx)
	}
	return t
}

// stop ends all tasks and returns the first error.
func (t *tasks) stop() error {
	t.cancel()
	return t.group.Wait()
}

func (s *stage) start(tasks ...func(context.Context) error) {
	for _, run := range tasks {
		s.running.Add(1)
		s.group.Go(func() error {
			defer s.running.Done()
			return run(s.ctx)
		})
	}
}

func (s *stage) stop() {
	s.cancel()
	s.running.Wait()
}
