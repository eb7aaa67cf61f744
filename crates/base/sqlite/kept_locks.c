/*
** Lets a process keep its lock on a read mark of the WAL between two statements, which saves each of them two system calls.
** build.rs inserts this file into its copy of sqlite3.c, and adds the calls and `keptLocks`. See runtime.rs.
**
** Only the operating system's lock is kept. SQLite counts the locks of this process's connections by itself, so their
** snapshots and checkpoints are not affected. Other processes see a reader until the lock is released.
*/

#define SYNCLINE_FIRST_READ_MARK 3

static _Thread_local int synclineKeepsLocks;

void syncline_keep_read_locks(int isOn){
  synclineKeepsLocks = isOn;
}

/* The bits of `keptLocks` for n bytes of the -shm file. */
static u32 synclineLockBits(int ofst, int n){
  return ((1u<<n) - 1) << (ofst - UNIX_SHM_BASE);
}

/* Returns whether a change of a lock needs no system call. The caller holds pShmMutex. */
static int synclineSkipsLock(unixShmNode *p, int lockType, int ofst, int n){
  int iSlot = ofst - UNIX_SHM_BASE;
  u32 bits = synclineLockBits(ofst, n);
  if( lockType==F_RDLCK && (p->keptLocks & bits) ){
    p->keptLocks &= ~bits;
    return 1;
  }
  if( lockType==F_UNLCK && synclineKeepsLocks
   && iSlot>=SYNCLINE_FIRST_READ_MARK && iSlot<SQLITE_SHM_NLOCK && p->aLock[iSlot]==1
  ){
    p->keptLocks |= bits;
    return 1;
  }
  return 0;
}

static int synclineReleaseLocksOf(unixShmNode *p){
  int iSlot, isReleased;
  if( sqlite3_mutex_try(p->pShmMutex)!=SQLITE_OK ) return 0;
  for(iSlot=SYNCLINE_FIRST_READ_MARK; iSlot<SQLITE_SHM_NLOCK; iSlot++){
    struct flock f = {.l_type = F_UNLCK, .l_whence = SEEK_SET, .l_start = UNIX_SHM_BASE + iSlot, .l_len = 1};
    u32 bit = 1u<<iSlot;
    if( (p->keptLocks & bit) && osFcntl(p->hShm, F_SETLK, &f)==0 ) p->keptLocks &= ~bit;
  }
  isReleased = p->keptLocks==0;
  sqlite3_mutex_leave(p->pShmMutex);
  return isReleased;
}

/* Returns whether no lock is kept any more. It waits for no mutex, whose holder may be waiting for a hung disk. */
int syncline_release_read_locks(void){
  unixInodeInfo *pInode;
  int areReleased = 1;
  if( unixBigLock==0 ) return 1;
  if( sqlite3_mutex_try(unixBigLock)!=SQLITE_OK ) return 0;
  for(pInode=inodeList; pInode; pInode=pInode->pNext){
    if( pInode->pShmNode ) areReleased &= synclineReleaseLocksOf(pInode->pShmNode);
  }
  sqlite3_mutex_leave(unixBigLock);
  return areReleased;
}

