/*
** Writes adjacent frames of the WAL with one system call, where SQLite makes two for each frame. build.rs inserts this
** file into its copy of sqlite3.c, and adds the calls and the buffer in `WalWriter`.
**
** The buffer lives for one call of walFrames(), which flushes it before it reads, syncs or indexes the new frames.
*/

/* Writes the buffered frames, which end at iEnd. */
static int synclineFlushFrames(WalWriter *p, i64 iEnd){
  int nByte = p->nBuffered;
  p->nBuffered = 0;
  return nByte ? sqlite3OsWrite(p->pFd, p->aBuffer, nByte, iEnd - nByte) : SQLITE_OK;
}

/* Adds a frame that begins at iOffset, directly after the buffered ones. */
static int synclineBufferFrame(WalWriter *p, const u8 *aHeader, const void *pPage, i64 iOffset){
  int szFrame = WAL_FRAME_HDRSIZE + p->szPage;
  if( p->nBuffered + szFrame > (int)sizeof(p->aBuffer) ){
    int rc = synclineFlushFrames(p, iOffset);
    if( rc ) return rc;
  }
  memcpy(&p->aBuffer[p->nBuffered], aHeader, WAL_FRAME_HDRSIZE);
  memcpy(&p->aBuffer[p->nBuffered + WAL_FRAME_HDRSIZE], pPage, p->szPage);
  p->nBuffered += szFrame;
  return SQLITE_OK;
}

#define SYNCLINE_WAL_STEP (256*1024)

/*
** Grows the WAL in steps of zeros, because a sync takes twice as long if the file has grown. Zeros are no valid frame.
** Call it before the last flush of a synced commit, so that an error leaves no commit frame behind.
*/
static int synclineGrowWal(WalWriter *p, i64 iEnd){
  static u8 aZero[64*1024];
  i64 iStep = iEnd - iEnd % SYNCLINE_WAL_STEP;
  i64 iSize = 0;
  int rc;
  /* Only the frames that enter a step look at the size, which slows the next sync down. A small WAL stays small. */
  if( iEnd - p->nBuffered >= iStep ) return SQLITE_OK;
  rc = sqlite3OsFileSize(p->pFd, &iSize);
  while( rc==SQLITE_OK && iSize < iStep + SYNCLINE_WAL_STEP ){
    int nByte = sizeof(aZero) - iSize % sizeof(aZero);
    rc = sqlite3OsWrite(p->pFd, aZero, nByte, iSize);
    iSize += nByte;
  }
  /* The frames themselves may still fit. */
  return rc==SQLITE_FULL ? SQLITE_OK : rc;
}

#define SYNCLINE_ALLOCATION_STEP (128*1024)

/*
** Takes the disk space that the frames up to iFrame will need later: in the index and, if they commit a database of nPage
** pages, in the database file. Call it before the last flush, so that an error leaves no commit frame behind.
*/
static int synclineTakeSpace(Wal *pWal, u32 iFrame, Pgno nPage){
  volatile u32 *aIndex;
  i64 aRange[2];
  int rc = walIndexPage(pWal, walFramePage(iFrame), &aIndex);
  if( rc ) return rc==SQLITE_IOERR_SHMSIZE ? SQLITE_FULL : rc;

  aRange[0] = (i64)pWal->hdr.nPage * pWal->szPage / SYNCLINE_ALLOCATION_STEP * SYNCLINE_ALLOCATION_STEP;
  aRange[1] = (i64)nPage * pWal->szPage / SYNCLINE_ALLOCATION_STEP * SYNCLINE_ALLOCATION_STEP;
  if( aRange[1]<=aRange[0] ) return SQLITE_OK;
  rc = sqlite3OsFileControl(pWal->pDbFd, SYNCLINE_FCNTL_ALLOCATE, aRange);
  return rc==SQLITE_FULL ? rc : SQLITE_OK;
}
