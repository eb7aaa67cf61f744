/*
** Two file controls of the unix VFS, for a -shm file that was removed or renamed while it was open. See wal_index.rs.
*/

/* Returns 1 if zPath leads to the open file fd, 0 if it leads to another file, and -1 if it leads to none. */
static int synclineIsAt(int fd, const char *zPath){
  struct stat opened, named;
  if( osStat(zPath, &named) || osFstat(fd, &opened) ) return -1;
  return opened.st_dev==named.st_dev && opened.st_ino==named.st_ino;
}

static int synclineIndexControl(unixFile *pDb, int op, void *pArg){
  unixShmNode *pIndex = pDb->pShm ? pDb->pShm->pShmNode : 0;
  if( pIndex==0 ) return SQLITE_NOTFOUND;
  if( op==SYNCLINE_FCNTL_INDEX_DESCRIPTOR ){
    *(int*)pArg = pIndex->hShm;
    return SQLITE_OK;
  }
  /* If another process has built a new index of this WAL, a write could overwrite frames in that index. */
  unixFile *pWal = pArg;
  if( synclineIsAt(pIndex->hShm, pIndex->zFilename)==0 && synclineIsAt(pWal->h, pWal->zPath)==1 ){
    return SQLITE_IOERR_SHMLOCK;
  }
  return SQLITE_OK;
}

