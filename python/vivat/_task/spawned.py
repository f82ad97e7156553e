"""Stands for the script in a process that `multiprocessing` starts without `fork`."""

if __name__ == "__mp_main__":
    import os
    from zipimport import zipimporter

    import vivat
    from vivat._task import loading

    _archive = zipimporter(os.path.dirname(vivat.__path__[0]))
    globals().update(loading.load(_archive.get_data).definitions)
