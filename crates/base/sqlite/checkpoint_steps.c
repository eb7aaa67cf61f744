/*
** Lets a background checkpoint sync the database file in small steps. A disk can take tens of milliseconds to flush
** thousands of scattered pages, and the syncs of commits wait behind that flush. build.rs inserts this file into its copy
** of sqlite3.c, and adds the call in walCheckpoint().
**
** Adjacent pages count as one write, because they are cheap to flush. On a disk with slow syncs the steps end early:
** they would keep the checkpoint from catching up with the writer.
*/

#define SYNCLINE_WRITES_PER_STEP 32
#define SYNCLINE_SLOW_SYNC_MS 3
#define SYNCLINE_MAX_SLOW_SYNCS 3

typedef struct SynclineSteps {
  u32 iLastPage;
  int nWrite;  /* Writes since the last sync */
  int nSlow;   /* Slow syncs in a row */
} SynclineSteps;

/* Call it before page iPage is written to the database file. */
static int synclineCheckpointStep(SynclineSteps *p, sqlite3 *db, Wal *pWal, u32 iPage, int syncFlags){
  i64 iBegan = 0;
  i64 iEnded = 0;
  int rc;
  if( iPage!=p->iLastPage+1 ) p->nWrite++;
  p->iLastPage = iPage;
  if( p->nWrite<SYNCLINE_WRITES_PER_STEP || p->nSlow>=SYNCLINE_MAX_SLOW_SYNCS ) return SQLITE_OK;
  p->nWrite = 0;
  if( sqlite3_get_clientdata(db, "syncline_checkpoint_steps")==0 ) return SQLITE_OK;

  sqlite3OsCurrentTimeInt64(pWal->pVfs, &iBegan);
  rc = sqlite3OsSync(pWal->pDbFd, syncFlags);
  sqlite3OsCurrentTimeInt64(pWal->pVfs, &iEnded);
  p->nSlow = iEnded-iBegan>=SYNCLINE_SLOW_SYNC_MS ? p->nSlow+1 : 0;
  return rc;
}

