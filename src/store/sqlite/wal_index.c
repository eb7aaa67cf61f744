/*
** Two file controls of the unix VFS, for a -shm file that was removed while it was open. See wal_index.rs.
*/

static int synclineIsUnlinked(int fd){
  struct stat file;
  return osFstat(fd, &file)==0 && file.st_nlink==0;
}

static int synclineIndexControl(unixFile *pDb, int op, void *pArg){
  unixShmNode *pIndex = pDb->pShm ? pDb->pShm->pShmNode : 0;
  if( pIndex==0 ) return SQLITE_NOTFOUND;
  if( op==SYNCLINE_FCNTL_INDEX_DESCRIPTOR ){
    *(int*)pArg = pIndex->hShm;
    return SQLITE_OK;
  }
  /* pArg is the WAL. If another process has built a new index of it, a write could overwrite frames in that index. */
  if( synclineIsUnlinked(pIndex->hShm)
   && osAccess(pIndex->zFilename, F_OK)==0
   && !synclineIsUnlinked(((unixFile*)pArg)->h)
  ){
    return SQLITE_IOERR_SHMLOCK;
  }
  return SQLITE_OK;
}

