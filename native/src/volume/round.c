/* A fork-join pool for volume_serve. Its threads start on demand, and end with the process. */
#define _GNU_SOURCE
#include <pthread.h>
#include <signal.h>

#include "volume/round.h"
#include "volume/turn.h"

struct round {
    struct volume_front **fronts;
    uint64_t *served_bytes;
    int level, count, budget_us, interrupt;
    int started, finished; /* under the mutex */
    atomic_int is_over;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t has_work = PTHREAD_COND_INITIALIZER, has_finished = PTHREAD_COND_INITIALIZER;
static struct round *offered; /* the round that helpers may join */
static int helpers;

/* Serves fronts until all have started. The mutex is held before and after. */
static void take_turns(struct round *round)
{
    while (round->started < round->count) {
        int i = round->started++;
        struct volume_front *front = round->fronts[i];
        pthread_mutex_unlock(&mutex);
        volume_turn_begin(front, round->interrupt, &round->is_over);
        front->outcome = volume_serve(round->level, front, round->budget_us);
        round->served_bytes[i] = volume_turn_end();
        pthread_mutex_lock(&mutex);
        round->finished++;
    }
    round->is_over = 1; /* the finished clients wait for the event loop */
    if (offered == round)
        offered = NULL;
}

static void *help(void *unused)
{
    pthread_mutex_lock(&mutex);
    for (;;) {
        while (!offered || offered->started == offered->count)
            pthread_cond_wait(&has_work, &mutex);
        take_turns(offered);
        pthread_cond_broadcast(&has_finished);
    }
    return unused;
}

/* If this fails, the existing threads do the work. */
static void add_helper(void)
{
    pthread_t thread;
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    if (!pthread_create(&thread, NULL, help, NULL)) {
        pthread_setname_np(thread, "atoll:volumes");
        pthread_detach(thread);
        helpers++;
    }
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}

void volume_round(int level, struct volume_front **fronts, uint64_t *served_bytes, int count,
                  int threads, int budget_us, int interrupt)
{
    struct round round = {fronts, served_bytes, level, count, budget_us, interrupt, 0, 0, 0};
    pthread_mutex_lock(&mutex);
    for (int i = 1; i < count && i < threads; i++) {
        if (helpers < i)
            add_helper();
        offered = &round;
        pthread_cond_signal(&has_work);
    }
    take_turns(&round);
    while (round.finished < count)
        pthread_cond_wait(&has_finished, &mutex);
    pthread_mutex_unlock(&mutex);
}
